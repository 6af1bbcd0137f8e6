"""Which process of a slot the balancer connects to, and which ones leave, on a made-up machine."""

from balancer.config.value_types import WorkerCount
from balancer.router.core.actions import Answer
from tests.support.launcher.cluster import config_of, simulated
from tests.unit.launcher.workers.transcripts import lines_with


def test_the_current_process_gets_no_link_while_its_successor_has_one():
    with simulated(config_of(a=1)) as cluster:
        cluster.commands.restart(None)
        current, successor = cluster.machine.children
        successor.busy_until = cluster.machine.now + 100  # it does not answer the first ping
        cluster.wait(0.5)
        current.on_disconnect.pop()()
        cluster.wait(0.5)
        assert len(lines_with(cluster, "-> dial")) == 2
        successor.exit(1)
        cluster.balancer.request(job_s=0.1)
        cluster.wait(1)
        assert lines_with(cluster, f"reconnected to the balancer (pid {current.pid})")
        assert [type(one) for one in cluster.ended_requests] == [Answer]


def test_a_failed_replacement_leaves_the_link_of_the_current_process_alone():
    with simulated(config_of(a=1)) as cluster:
        cluster.deploy(is_broken=True)
        cluster.commands.restart(None)
        cluster.wait(10)
        assert len(lines_with(cluster, "-> dial")) == 1


def test_a_drain_stops_the_successor_and_lets_the_current_process_finish():
    with simulated(config_of(a=1)) as cluster:
        cluster.balancer.request(job_s=2)
        cluster.deploy()
        cluster.commands.restart(None)
        cluster.commands.drain("a-1")
        cluster.wait(1)
        assert cluster.versions() == [("a-1", 0)]
        cluster.wait(2)
        assert [type(one) for one in cluster.ended_requests] == [Answer]
        assert lines_with(cluster, "drained: finished its last request")
        assert (cluster.versions(), cluster.supervisor.restarts) == ([], {})


def test_a_new_balancer_gets_only_the_processes_that_have_booted_and_stay():
    with simulated(config_of(a=1)) as cluster:
        cluster.balancer.request(job_s=3)
        cluster.deploy()
        cluster.commands.restart(None)
        cluster.wait(1)
        cluster.deploy(load_s=20)
        cluster.commands.scale("a", WorkerCount(2, 2))
        cluster.transcript.clear()
        cluster.kill_balancer()
        cluster.wait(5)
        assert (
            len(lines_with(cluster, "-> dial"))
            == len(lines_with(cluster, "reconnected to the balancer"))
            == 1
        )
        assert cluster.versions() == [("a-1", 1), ("a-2", 2)]


def test_a_late_report_of_an_exit_does_not_close_the_link_of_a_new_worker_of_that_name():
    with simulated(config_of(a=2)) as cluster:
        for count in (1, 2):
            cluster.commands.scale("a", WorkerCount(count, count))
            cluster.wait(1)
        cluster.balancer.on_command({"op": "exited", "slot": "a-2", "incarnation": 1, "cause": ""})
        cluster.wait(20)
        assert [line.split()[3] for line in lines_with(cluster, "-> dial a-2")] == ["1", "2"]
        assert not lines_with(cluster, "<- lost")
