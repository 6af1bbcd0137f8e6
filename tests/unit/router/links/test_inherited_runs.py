"""What one balancer records of its runs, and when the next one counts them as ended."""

import pytest

from balancer.router.links.inherited_runs import AFTER_LIMIT_S, InheritedRuns
from balancer.router.links.run_record import RunRecord
from tests.support.waiting import NEVER_S

REMOTE = "tcp://127.0.0.1:1"


def call(number):
    return number.to_bytes(16)


class Balancer:
    """The next balancer. ``calls`` runs its timer once, and returns what its core knows then."""

    def __init__(self, folder):
        self._events, self._timers = [], []
        self.inherited = InheritedRuns(
            str(folder), self._events.append, lambda _, timer: self._timers.append(timer)
        )

    def calls(self):
        if self._timers:
            self._timers.pop()()
        return {int.from_bytes(one) for one in self._events[-1].calls} if self._events else set()


@pytest.fixture
def remote(tmp_path):
    return RunRecord(str(tmp_path), REMOTE, False)


def test_only_the_latest_request_or_batch_counts(tmp_path, remote):
    remote.note(0, call(1), NEVER_S)
    remote.note_batch([b"", *map(call, range(2, 1025))], NEVER_S)
    assert Balancer(tmp_path).calls() == {*range(2, 1025)}
    remote.note_batch([call(5), call(6)], NEVER_S)
    assert Balancer(tmp_path).calls() == {5, 6}
    remote.note(0, call(7), NEVER_S)
    assert Balancer(tmp_path).calls() == {7}
    remote.note_batch([b"", b""], NEVER_S)
    assert Balancer(tmp_path).calls() == set()


def test_lanes_end_one_by_one_and_then_the_record_is_removed(tmp_path, remote):
    for lane in (1, 2, 4096):
        remote.note(lane, call(lane), NEVER_S)
    balancer = Balancer(tmp_path)
    balancer.inherited.note_ended("tcp://127.0.0.1:2")
    assert balancer.calls() == {1, 2, 4096}
    balancer.inherited.note_ended(REMOTE, {3, 4096})
    assert balancer.calls() == {4096}
    balancer.inherited.note_ended(REMOTE)
    assert (balancer.calls(), [*tmp_path.iterdir()]) == (set(), [])


def test_a_remote_run_ends_after_its_limit_and_a_local_one_with_its_process(tmp_path, remote):
    (socket := tmp_path / "w1.1").touch()
    RunRecord(str(tmp_path), f"ipc://{socket}", True).note(0, call(1), -AFTER_LIMIT_S)
    remote.note(0, call(2), -AFTER_LIMIT_S)
    balancer = Balancer(tmp_path)
    assert balancer.calls() == {1}
    socket.unlink()
    assert balancer.calls() == set()


def test_no_file_stays_after_a_closed_link(tmp_path, remote):
    remote.note(0, call(1), NEVER_S)
    remote.close()
    assert not [*tmp_path.iterdir()]


def test_a_record_that_could_not_be_written_stops_nothing(tmp_path):
    record = RunRecord(str(tmp_path / "removed"), REMOTE, False)
    record.note(0, call(1), NEVER_S)
    record.note_batch([call(2), call(3)], NEVER_S)
    (tmp_path / "cut short.runs").write_bytes(b"\0\3ipc")
    assert (Balancer(tmp_path).calls(), [*tmp_path.iterdir()]) == (set(), [])
