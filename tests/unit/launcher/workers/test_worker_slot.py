"""When a slot starts a process and when it must not, on a made-up machine."""

import signal
from dataclasses import replace

import pytest

from balancer.config.value_types import WorkerCount
from balancer.launcher.workers.slot_states import SlotState
from balancer.system.process.restart_policy import FAILED_STARTS_MAX
from tests.support.launcher.cluster import config_of, simulated
from tests.unit.launcher.workers.transcripts import ask_to_replace_the_worker, lines_with


def crash_on_a_full_machine(cluster):
    cluster.machine.is_full = True
    cluster.child("a-1").exit(-signal.SIGSEGV)
    cluster.wait(0.05)


def test_a_failed_start_is_repeated_until_it_works_and_does_not_flood_the_log():
    with simulated(config_of(a=1)) as cluster:
        crash_on_a_full_machine(cluster)
        cluster.wait(50)
        lines = lines_with(cluster, "Cannot allocate memory")
        assert "restarting in 0.1 s" in lines[0]
        assert len(lines) <= FAILED_STARTS_MAX < cluster.supervisor.restarts["startup"]
        cluster.machine.is_full = False
        cluster.wait(60)
        assert cluster.versions() == [("a-1", 0)]


def test_a_replacement_cancels_the_restart_that_would_start_a_second_process():
    with simulated(config_of(a=1)) as cluster:
        crash_on_a_full_machine(cluster)
        cluster.machine.is_full = False
        cluster.deploy(load_s=0.001)
        cluster.commands.restart(None)
        cluster.wait(10)
        assert cluster.versions() == [("a-1", 1)]


def test_no_process_is_started_after_everything_was_killed():
    with simulated(config_of(a=2)) as cluster:
        crash_on_a_full_machine(cluster)
        cluster.machine.is_full = False
        cluster.supervisor.kill()
        cluster.wait(10)
        assert cluster.versions() == []


def test_the_log_names_the_option_that_forbids_a_restart():
    with simulated(config_of({"restart": False}, a=1)) as cluster:
        cluster.child("a-1").exit(1)
        cluster.wait(10)
        assert (cluster.versions(), cluster.supervisor.restarts) == ([], {})
        assert lines_with(cluster, "not restarted (--no-restart): 'ready a-1' starts a new process")


def test_a_busy_process_is_not_replaced_while_the_cluster_stops():
    with simulated(config_of({"stop_grace_s": 60}, a=1)) as cluster:
        cluster.balancer.request(job_s=14)
        cluster.supervisor.stop()
        cluster.wait(12)
        ask_to_replace_the_worker(cluster)
        cluster.wait(20)
        assert lines_with(cluster, "<- replace a-1")
        assert cluster.versions() == []


@pytest.mark.parametrize("command", ["kill", "drain"])
def test_a_late_report_does_not_put_an_ending_process_into_rotation(command):
    with simulated(config_of({"stop_first": True}, a=1)) as cluster:
        cluster.commands.restart(None)
        cluster.wait(0.2)
        slot = cluster.supervisor.find("a-1")
        successor = slot.processes.successor
        getattr(cluster.commands, command)("a-1")
        slot.on_ready(successor)
        assert not successor.link.was_ever_in_rotation
        assert not lines_with(cluster, "replaced after")


def test_a_drained_and_retired_worker_returns_if_a_reload_lists_it_again():
    with simulated(config_of(a=2)) as cluster:
        cluster.commands.drain("a-2")
        cluster.commands.scale("a", WorkerCount(1, 1))
        cluster.deploy()
        cluster.supervisor.reload(config_of(a=2))
        cluster.wait(10)
        assert cluster.versions() == [("a-1", 1), ("a-2", 1)]


@pytest.mark.parametrize("was_drained", [False, True])
def test_a_new_balancer_is_told_to_remove_a_retired_worker_only_if_it_was_empty(was_drained):
    with simulated(config_of(a=2)) as cluster:
        for _ in range(2):
            cluster.balancer.request(job_s=3)
        if was_drained:
            cluster.commands.drain("a-2")
        cluster.commands.scale("a", WorkerCount(1, 1))
        cluster.kill_balancer()
        cluster.wait(1)
        assert bool(lines_with(cluster, "-> removed a-2")) == was_drained


def test_an_order_that_the_state_does_not_allow_raises_and_changes_nothing():
    with simulated(config_of(a=1)) as cluster:
        (slot,) = cluster.supervisor
        slot.retire()
        with pytest.raises(KeyError):
            slot.drain()
        assert (slot.state, slot.status_note) == (SlotState.RETIRED, "")


def test_a_pool_that_a_reload_removes_keeps_its_own_stop_first():
    a, b = config_of(a=1, b=1).pools
    pools = (a, replace(b, overrides=(("stop_first", True),)))
    with simulated(replace(config_of(), pools=pools)) as cluster:
        cluster.deploy(load_s=5)
        cluster.supervisor.reload(config_of(a=1))
        cluster.child("b-1").ask_for_replacement("worn")
        cluster.wait(1)
        assert [version for name, version in cluster.versions() if name == "b-1"] == [1]
