"""A web server that cannot be started is tried again, however often it fails."""

from unittest.mock import Mock

from balancer.config.cluster import Config
from balancer.launcher import supervised_process
from balancer.launcher.services.gateway_processes import HttpProcess
from balancer.system.process import restart_policy
from balancer.system.process.child_process import NoProcess
from balancer.system.process.restart_policy import DELAY_MAX_S
from balancer.system.process.timers import Timer


def test_a_web_server_that_has_been_ready_is_never_given_up(monkeypatch):
    monkeypatch.setattr(supervised_process, "Process", Mock(side_effect=NoProcess("no memory")))
    monkeypatch.setattr(supervised_process, "time", Mock(monotonic=lambda: 0.0))
    monkeypatch.setattr(restart_policy, "JITTER", 0.0)
    context = Mock(config=Config(http="127.0.0.1:0"), http_socket=None, web_urls={})
    context.loop.after.side_effect = lambda delay_s, callback: Timer(0.0, None)  # over at once
    server = HttpProcess(context, Mock())
    server.was_ever_ready = True
    for _ in range(20):
        server.start()
    server.stop()
    delays_s = [call.args[0] for call in context.loop.after.call_args_list]
    assert (len(delays_s), delays_s[-1]) == (20, DELAY_MAX_S)
    first, _, _, _, last = (call.args[1] for call in context.console.write.call_args_list)
    assert first == "no memory; restarting in 0.1 s, the cluster keeps running"
    assert last.endswith("(5 failed starts in a row; further failures are logged once a minute)")
    context.fail.assert_not_called()
