"""The clients of a process share one ZeroMQ context, and do each other no harm."""

import resource

import pytest
import zmq

from tests.support.fakes.fake_balancer import balancing
from tests.support.programs import program
from tests.support.waiting import PATIENCE_S
from tests.system.clients import many_clients


def run(name, address):
    with program("-m", many_clients.__name__, name, address) as process:
        _, errors = process.communicate(timeout=2 * PATIENCE_S)
    assert (process.returncode, errors) == (0, "")


@pytest.mark.parametrize(
    "name", ["first_clients_at_once", "too_many_threads", "interrupted_beside_another"]
)
def test_a_program_with_several_clients(name):
    with balancing() as up:
        run(name, up.address)


def test_a_process_may_have_more_sockets_than_libzmq_allows_by_default():
    if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < 1024:
        pytest.skip("the test's balancer may open too few files")
    with balancing() as up:
        run("hundreds_of_clients", up.address)


@pytest.mark.short_limit
def test_the_last_messages_leave_at_close_although_another_client_is_open(tmp_path):
    with zmq.Context() as context, context.socket(zmq.DEALER) as balancer:
        balancer.linger, balancer.rcvtimeo = 0, int(PATIENCE_S * 1000)
        balancer.bind(address := f"ipc://{tmp_path}/balancer")
        run("exit_after_close", address)
        assert (len(balancer.recv()), balancer.recv()) == (many_clients.LARGE_BYTES, b"last")
