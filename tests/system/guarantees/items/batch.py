"""One batch on its way through a cluster, as its user sees it."""

import threading
from concurrent.futures import Future
from contextlib import ExitStack

from tests.support.processes import is_alive
from tests.support.waiting import Gate, wait_until
from tests.system.guarantees.items.deployment import Deployment, kill


class Batch(ExitStack):
    def __init__(self, folder, row):
        super().__init__()
        self.row, self._folder = row, folder
        self._killed, self._outcomes = set(), Future()
        self.may_load = Gate(folder / "may_load")
        self.may_work = Gate(folder / "may_work")
        self.may_harm = Gate(folder / "may_harm")
        self.may_hurry = Gate(folder / "may_hurry")
        self.broken = folder / "broken"
        (folder / "journal").touch()

    def begin(self, *options, workers=2, rounds=12, work_s=0.2, harm=None):
        """Start a cluster, send ``rounds`` items for each lane, and wait until all lanes are taken.

        No item is then on its way to a worker, so the journal tells which ones a fault hits. A
        healthy item waits for ``may_work``, and then takes ``work_s`` or until ``may_hurry``. With
        ``harm``, the first item is not healthy: it crashes or hangs each time, after ``may_harm``.
        """
        self.may_load.open()
        deployment = Deployment(self._folder, self.row.kind, workers, options)
        self.deployment = self.enter_context(deployment)
        deployment.start_machine()
        deployment.start_cluster()
        lanes = workers * self.row.kind.lanes
        self.items = [{"number": n, "work_s": work_s, "harm": None} for n in range(rounds * lanes)]
        self.items[0]["harm"] = harm
        threading.Thread(target=self._send, daemon=True).start()
        self.wait_until(lambda: len(self.pids("began")) >= lanes, f"{lanes} items at once")
        self.first_workers = sorted(set(self.pids("began")))

    def _send(self):
        address = self.deployment.cluster.address
        try:
            self._outcomes.set_result(self.row.sender(address, self.items, self.row.once))
        except Exception as error:
            self._outcomes.set_exception(error)

    def finish(self):
        """Let the remaining items end at once, and return the outcomes of all."""
        self.may_hurry.open()
        self.may_work.open()
        self.wait_until(self.has_ended, "the end of the batch")
        return self._outcomes.result()

    def has_ended(self):
        return self._outcomes.done()

    def kill(self, workers):
        self._killed.update(workers)
        kill([pid for pid in workers if is_alive(pid)])

    def lost_workers(self):
        """Return the workers that the test has killed, or that an item has crashed or blocked."""
        return self._killed | set(self.pids("harmed"))

    def pids(self, what, number=None):
        """Return the worker of each such line in the journal, for one item or for all."""
        lines = map(str.split, (self._folder / "journal").read_text().split("\n")[:-1])
        return [int(pid) for word, n, pid in lines if word == what and number in (None, int(n))]

    def wait_until(self, condition, what):
        def check():
            self.deployment.cluster.log()  # or its pipe would fill
            return condition()

        wait_until(check, what=what)
