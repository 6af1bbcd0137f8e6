"""What the thread that submits cannot send is left to the thread of the Executor."""

from concurrent.futures import Future
from contextlib import closing

from balancer.embedded.call_groups import SentCall
from balancer.embedded.call_sender import CallSender
from balancer.embedded.executor_options import ExecutorOptions
from balancer.embedded.waiting_calls import WaitingCalls
from balancer.embedded.worker_deaths import WorkerDeaths
from tests.embedded.test_balancer_connection import Balancer, Connection
from tests.support.waiting import NEVER_S, wait_until

OPTIONS = ExecutorOptions(
    workers=1, initializer=None, initargs=(), calls_max=None, retries=0, timeout=None
)


def test_a_call_is_sent_later_if_the_balancer_has_just_died(tmp_path) -> None:
    path = str(tmp_path / "clients")
    with (
        closing(Balancer(path)) as balancer,
        closing(Connection(path, NEVER_S, once=True)) as connection,
    ):
        sender = CallSender(WaitingCalls(), OPTIONS, WorkerDeaths(print), tmp_path, connection)
        assert balancer.requests(connection) == []  # this is the handshake
        assert not sender.has_work()
        balancer.die()
        call = SentCall(Future(), b"early")
        assert sender.send_at_once(call, 1)
        assert call.future.running()
        assert sender.has_work()
        wait_until(lambda: sender.advance() or connection.filenos())
        assert "early" in "".join(balancer.requests(connection))
