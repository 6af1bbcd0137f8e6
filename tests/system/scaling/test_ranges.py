"""Real clusters with a range of workers: growing, shrinking, reloads and faults."""

import os
import signal
from contextlib import ExitStack, contextmanager

import pytest

from balancer import Client
from balancer.errors import Unavailable
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.steps import balancer_pid, full_status, wait_for_queue
from tests.support.processes import process_tree
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = "tests.system.scaling.range_jobs"
SOON = ("--scale-down-after", "100ms")
both_ways = pytest.mark.parametrize("options", [(), ("--preload",)], ids=str)


class Run:
    """A cluster of ``range_jobs.py``, a client for it, and what its workers have recorded."""

    def __init__(self, cluster, client, folder):
        self.cluster = cluster
        self.client = client
        self.folder = folder

    def noted(self, what):
        path = self.folder / what
        return [int(one) for one in path.read_text().split()] if path.exists() else []

    def wait_for(self, what, count):
        wait_until(lambda: len(self.noted(what)) >= count, what=f"{count} times {what}")

    @contextmanager
    def holding(self, step):
        (self.folder / f"hold_{step}").touch()
        try:
            yield
        finally:
            (self.folder / f"hold_{step}").unlink()

    def submit(self, count):
        return [self.client.submit("job") for _ in range(count)]

    def fill(self, count):
        """Keep so many requests running at once, and return their results."""
        before = len(self.noted("begun"))
        with self.holding("request"):
            calls = self.submit(count)
            self.wait_for("begun", before + count)
        return results(calls)

    def names(self):
        return [one["name"] for one in self.cluster.look()["workers"] if one["pool"] == "Job"]

    def wait_for_size(self, size):
        wait_until(lambda: len(self.names()) == size, what=f"{size} workers")

    def command(self, *arguments):
        done = command_here(*arguments, "--name", self.cluster.name)
        assert done.returncode == 0, done.stderr
        return done.stdout


def results(calls):
    return [call.result(PATIENCE_S) for call in calls]


def numbers(answers):
    return sorted(answer["number"] for answer in answers)


@pytest.fixture
def start(tmp_path):
    @contextmanager
    def start(*arguments, handlers=(f"{JOBS}:Job",)):
        env = {"RANGE_FOLDER": str(tmp_path)}
        cluster = LaunchedCluster(*handlers, *LONG_TIMEOUTS, *arguments, env=env)
        with cluster, Client(cluster.address) as client:
            yield Run(cluster, client, tmp_path)

    return start


@both_ways
def test_a_pool_grows_to_its_upper_bound_and_shrinks_to_its_lower_one(start, options):
    with start("-w", "1..3", *SOON, *options) as run:
        with run.holding("request"):
            calls = run.submit(5)
            run.wait_for("begun", 3)
            wait_for_queue(run.cluster, 2)
            assert run.names() == ["Job-1", "Job-2", "Job-3"]
        assert set(numbers(results(calls))) == {1, 2, 3}
        run.wait_for_size(1)
        assert len(run.noted("closed")) == 2
        run.cluster.wait_for_log("stopped after 100ms without a request")
        assert set(full_status(run.cluster)["restarts"].values()) == {0}
        assert "Job-2 " not in run.cluster.log()


def test_no_more_workers_start_than_requests_wait(start):
    with start("-w", "0..8", *SOON, "--revive-grace", "1ms") as run:
        run.wait_for_size(0)
        with run.holding("start"):
            calls = run.submit(3)
            wait_for_queue(run.cluster, 3)
            run.wait_for("started", 1 + 3)
            assert run.names() == ["Job-1", "Job-2", "Job-3"]
        assert len(results(calls)) == 3


def test_a_worker_with_lanes_starts_when_the_others_are_full(start):
    with start("-w", "1..8", "--concurrency", "4") as run:
        assert numbers(run.fill(4)) == [1] * 4
        assert numbers(run.fill(6)) == [1] * 4 + [2] * 2
        assert numbers(run.fill(4)) == [1] * 4


def test_a_number_is_free_only_when_its_process_has_ended(start):
    with start("-w", "0..2", *SOON) as run:
        run.wait_for_size(0)
        with run.holding("close"):
            assert run.client.call("job")["number"] == 1
            run.wait_for("closed", 2)
            assert run.client.call("job")["number"] == 2
            run.wait_for("closed", 3)
            calls = run.submit(1)
            wait_for_queue(run.cluster, 1)
            assert run.noted("started") == [1, 1, 2]
        assert len(results(calls)) == 1


def test_at_zero_only_the_template_is_left(start):
    with start("-w", "0..2", *SOON, "--preload") as run:
        run.wait_for_size(0)
        status = run.cluster.look()
        [template] = status["templates"]
        others = {status["cluster"]["launcher_pid"], status["cluster"]["balancer_pid"]}
        assert {*process_tree(run.cluster.launcher.pid), *others} == {template["pid"], *others}
        assert run.client.call("job")["number"] == 1


@pytest.mark.parametrize(("on_empty", "asked"), [("next_worker", {1, 2, 3}), ("next_pool", {1})])
def test_a_pool_at_zero_is_asked_like_a_fixed_one_before_the_next_pool(start, on_empty, asked):
    handlers = (f"{JOBS}:Job", f"{JOBS}:fallback")
    with start("-w", "0..3", *SOON, "--on-empty", on_empty, handlers=handlers) as run:
        run.wait_for_size(0)
        assert run.client.call("job")["number"] == 1
        run.wait_for_size(0)
        assert run.client.call("not mine") == "fallback"
        assert set(run.noted("started")) == asked


def test_the_pool_grows_before_its_queue_is_full(start):
    with start("-w", "1..4", "--queue-limit", "1") as run:
        assert numbers(run.fill(4)) == [1, 2, 3, 4]


def test_the_first_start_proves_that_the_code_loads(tmp_path):
    (tmp_path / "version").write_text("broken")
    cluster = LaunchedCluster(f"{JOBS}:Job", "-w", "0..4", env={"RANGE_FOLDER": str(tmp_path)})
    cluster.start()
    try:
        assert cluster.launcher.wait(PATIENCE_S) != 0
        assert "no worker of pool 'Job' could start" in cluster.log()
    finally:
        cluster.close()


def test_requests_pass_a_worker_that_cannot_start(start):
    with start("-w", "0..3", *SOON) as run:
        run.wait_for_size(0)
        (run.folder / "broken_1").touch()
        assert run.client.call("job")["number"] == 2
        run.wait_for_size(0)  # it is not retried for ever


def test_a_request_tries_each_number_once_and_gets_a_503_when_none_can_start(start):
    with start("-w", "0..3", *SOON) as run:
        run.wait_for_size(0)
        for number in (1, 2, 3):
            (run.folder / f"broken_{number}").touch()
        with pytest.raises(Unavailable):
            run.client.call("job")
        # The backoffs grow, so a request that went round would reach the last number, but later.
        assert sum(one["started_on_demand"] for one in full_status(run.cluster)["pools"]) == 3


@pytest.mark.gate_takes_each_value
@both_ways
@pytest.mark.parametrize("how", ["reload", "restart"])
def test_new_code_reaches_a_pool_at_zero_and_all_later_workers(start, options, how):
    with start("-w", "0..3", *SOON, *options) as run:
        run.wait_for_size(0)
        (run.folder / "version").write_text("new")
        if how == "reload":
            run.cluster.launcher.send_signal(signal.SIGHUP)
            run.cluster.wait_for_log("reloaded")
        else:
            run.command("restart", "--wait")
        assert run.noted("started") == [1, 1]
        run.wait_for_size(0)
        assert [answer["version"] for answer in run.fill(3)] == ["new"] * 3


def test_a_worker_that_stops_during_its_replacement_does_not_end_the_reload(start):
    with start("-w", "0..2", *SOON, "--preload") as run:
        run.wait_for_size(0)
        with ExitStack() as successor_waits:
            with run.holding("request"):
                calls = run.submit(1)
                run.wait_for("begun", 1)
                successor_waits.enter_context(run.holding("start"))
                (run.folder / "version").write_text("new")
                run.cluster.launcher.send_signal(signal.SIGHUP)
                run.wait_for("started", 3)
            results(calls)
            run.wait_for("closed", 2)
        run.cluster.wait_for_log("reloaded")
        run.wait_for_size(0)
        assert [answer["version"] for answer in run.fill(2)] == ["new"] * 2


def test_a_worker_that_starts_and_dies_during_a_restart_leaves_no_old_code(start):
    with start("-w", "0..3", *SOON, "--preload") as run:
        run.wait_for_size(0)
        (run.folder / "version").write_text("new")
        with run.holding("start"):
            run.command("restart")
            run.wait_for("started", 2)
            calls = run.submit(2)
            run.wait_for("started", 3)
            run.cluster.kill("Job-2")
            run.wait_for("started", 4)
        results(calls)
        run.wait_for_size(0)
        assert [answer["version"] for answer in run.fill(3)] == ["new"] * 3


def test_slots_that_a_failed_reload_has_added_start_on_demand(start, tmp_path):
    table = f'[[pool]]\nhandler = "{JOBS}:Job"\nworkers = '
    (tmp_path / "c.toml").write_text(f'{table}"1..2"')
    with start("--config", str(tmp_path / "c.toml"), handlers=()) as run:
        (tmp_path / "c.toml").write_text(f'{table}"1..4"')
        (tmp_path / "broken_1").touch()
        run.cluster.launcher.send_signal(signal.SIGHUP)
        run.cluster.wait_for_log("reload stopped")
        assert numbers(run.fill(4)) == [1, 2, 3, 4]


def test_broken_code_leaves_a_pool_at_zero_with_its_template(start):
    with start("-w", "0..2", *SOON, "--preload") as run:
        run.wait_for_size(0)
        (run.folder / "version").write_text("broken")
        done = command_here("restart", "--wait", "--name", run.cluster.name)
        assert done.returncode != 0
        assert "cannot be restarted" in done.stderr
        assert [answer["version"] for answer in run.fill(2)] == [""] * 2


def test_a_new_balancer_knows_which_slots_are_spare(start):
    with start("-w", "1..4") as run:
        run.fill(2)
        old = balancer_pid(run.cluster)
        os.kill(old, signal.SIGKILL)
        wait_until(lambda: balancer_pid(run.cluster) != old)
        run.cluster.wait_for_workers(2)
        assert run.names() == ["Job-1", "Job-2"]
        assert numbers(run.fill(3)) == [1, 2, 3]


def test_scale_changes_between_numbers_and_ranges(start):
    with start("-w", "2", *SOON) as run:
        assert "from 2 to 0..4 workers" in run.command("scale", "Job", "0..4")
        run.wait_for_size(0)
        assert numbers(run.fill(4)) == [1, 2, 3, 4]
        run.wait_for_size(0)
        run.command("scale", "Job", "2..4")
        run.cluster.wait_for_workers(2)
        run.command("scale", "Job", "3")
        run.cluster.wait_for_workers(3)
        assert run.names() == ["Job-1", "Job-2", "Job-3"]


def test_a_reload_changes_between_numbers_and_ranges(start, tmp_path):
    def write(workers):
        (tmp_path / "c.toml").write_text(f'[[pool]]\nhandler = "{JOBS}:Job"\nworkers = {workers}')

    def reload(workers):
        before = run.cluster.log().count("reloaded")
        write(workers)
        run.cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: run.cluster.log().count("reloaded") > before)

    write(1)
    with start("--config", str(tmp_path / "c.toml"), *SOON, handlers=()) as run:
        reload('"0..4"')
        assert run.noted("started") == [1, 1]
        run.wait_for_size(0)
        assert numbers(run.fill(4)) == [1, 2, 3, 4]
        run.wait_for_size(0)
        before = len(run.noted("started"))
        reload(2)
        assert set(run.noted("started")[before:]) == {1, 2}
        run.wait_for_size(2)
        assert numbers(run.fill(2)) == [1, 2]


def test_a_drained_worker_is_made_up_for_and_not_started_on_demand(start):
    with start("-w", "1..3") as run:
        run.command("drain", "Job-1")
        run.wait_for("started", 2)
        assert numbers(run.fill(2)) == [2, 3]


def test_workers_are_recycled_while_the_pool_grows_and_shrinks(start):
    with start("-w", "0..3", *SOON, "--preload", "--max-requests", "1") as run:

        def is_recycled():
            assert len(results(run.submit(12))) == 12
            run.wait_for_size(0)
            return full_status(run.cluster)["restarts"].get("recycled", 0) >= 3

        wait_until(is_recycled)
