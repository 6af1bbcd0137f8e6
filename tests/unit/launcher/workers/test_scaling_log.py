"""A burst of starts and stops in a pool is one line of the log."""

from unittest.mock import Mock

from balancer.config.cluster import Config
from balancer.launcher.workers import scaling_log
from balancer.launcher.workers.scaling_log import BURST_MAX_S, QUIET_S, ScalingLog


def test_each_burst_is_one_line_and_the_counts_go_on():
    context = Mock(config=Config())
    log = ScalingLog(context)
    for burst in ([(+1, 1), (+1, 2)], [(+1, 3), (-1, 2)]):
        for step, workers in burst:
            log.record("a", step, workers)
        context.loop.after.call_args.args[1]()
    first, second = (call.args[1] for call in context.console.write.call_args_list)
    assert first == "pool a went from 0 to 2 workers: 2 started on demand"
    assert second.startswith("pool a is back at 2 workers: 1 started on demand, 1 stopped after ")
    assert (log.starts, log.stops) == ({"a": 3}, {"a": 1})


def test_a_burst_ends_after_a_quiet_time_or_at_its_longest_duration(monkeypatch):
    monkeypatch.setattr(scaling_log, "monotonic", Mock(side_effect=[0.0, BURST_MAX_S - 0.25]))
    context = Mock()
    log = ScalingLog(context)
    log.record("a", +1, 1)
    log.record("a", +1, 2)
    assert [call.args[0] for call in context.loop.after.call_args_list] == [QUIET_S, 0.25]
