"""Each fault of the network stops the packets that it should, and no others."""

import socket
from contextlib import suppress

import pytest

from tests.support.machines.network import Network, why_unavailable
from tests.support.processes import is_alive
from tests.support.waiting import wait_until


@pytest.fixture
def hosts():
    if reason := why_unavailable():
        pytest.skip(reason)
    with Network() as network:
        yield network.add_host(), network.add_host()


def reaches(source, target):
    with source.entered():
        sender = socket.socket(type=socket.SOCK_DGRAM)
    with target.entered():
        receiver = socket.socket(type=socket.SOCK_DGRAM)
    with sender, receiver, suppress(OSError):
        receiver.bind((target.address, 0))
        receiver.settimeout(0.1)
        sender.sendto(b"x", receiver.getsockname())
        return receiver.recv(1) == b"x"
    return False


@pytest.mark.parametrize(
    ("fault", "directions"),
    [("cut", (False, False)), ("deaf", (False, True)), ("mute", (True, False))],
)
def test_a_fault_lasts_until_it_is_healed(hosts, fault, directions):
    a, b = hosts
    wait_until(lambda: reaches(a, b) and reaches(b, a))
    getattr(b, fault)()
    wait_until(lambda: (reaches(a, b), reaches(b, a)) == directions)
    b.heal()
    wait_until(lambda: reaches(a, b) and reaches(b, a))


def test_a_host_boots_without_its_processes(hosts):
    a, b = hosts
    orphan = int(b.run(["sh", "-c", "sleep 600 >&- 2>&- & echo $!"]))
    b.vanish()
    wait_until(lambda: not is_alive(orphan))
    b.boot()
    wait_until(lambda: reaches(a, b))
