"""The launcher has the balancer restart the workers at endpoints."""

from unittest.mock import Mock

from balancer.config.cluster import Config
from balancer.launcher.workers.endpoint_restart import EndpointRestart


def run_timer(context):
    context.loop.after.call_args.args[1]()


def test_the_command_waits_for_the_local_workers_and_is_repeated_until_its_result():
    context, must_wait = Mock(config=Config(key="key")), Mock(side_effect=[True, False, False])
    restart = EndpointRestart(context, must_wait)
    assert restart.request(["a-1"]) == 1
    context.send_to_balancer.assert_not_called()
    run_timer(context)
    restart.on_result({"since": restart.since - 1})  # the result of an earlier restart
    run_timer(context)
    restart.on_result({"since": restart.since, "left_out": {}, "trouble": ""})
    run_timer(context)
    command = {"op": "restart", "since": restart.since, "slots": ["a-1"]}
    assert [call.args[0] for call in context.send_to_balancer.call_args_list] == [command] * 2
    context.log.assert_called_once_with("the restart of the endpoints is complete")


def test_a_worker_that_takes_no_orders_is_left_out_and_a_failure_is_kept():
    restart = EndpointRestart(Mock(config=Config(key="key")), lambda: False)
    restart.why_no_orders["a-2"] = "no supervisor"
    assert restart.request(["a-1", "a-2"]) == 1
    assert (restart.pending, restart.note) == (["a-1"], "; left out a-2 (no supervisor)")
    restart.on_result({"since": restart.since, "left_out": {}, "slot": "a-1", "trouble": "gone"})
    assert restart.failure.startswith("a-1 cannot be restarted (gone)")
