"""A listener is reachable at each kind of address, and accepts one connection after another."""

import errno
import os
import selectors
import socket
import stat
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import psutil
import pytest

from balancer.protocol.net.listener import Acceptor, CannotBind, Listener
from tests.support.dialing import dial
from tests.support.waiting import PATIENCE_S, wait_until

LINUX_ONLY = pytest.mark.skipif(sys.platform != "linux", reason="it is Linux that has it")


def accept(listener: Listener) -> socket.socket:
    return wait_until(listener.accept, what="a connection")


def check_is_met(listener: Listener) -> None:
    """Whoever dials its address is who is accepted, and neither end waits."""
    assert listener.accept() is None
    with dial(listener.address) as client, accept(listener) as accepted:
        assert not accepted.getblocking()
        assert not accepted.get_inheritable()
        client.sendall(b"hello")
        client.shutdown(socket.SHUT_WR)
        accepted.settimeout(PATIENCE_S)
        assert accepted.recv(100) == b"hello"
    assert listener.accept() is None


# --- addresses ----------------------------------------------------------------------------------


def has_ipv6() -> bool:
    addresses = psutil.net_if_addrs().values()
    return any(one.address == "::1" for interface in addresses for one in interface)


@pytest.mark.parametrize(
    "host", ["127.0.0.1", pytest.param("127.0.0.2", marks=LINUX_ONLY), "localhost", "[::1]"]
)
def test_a_wildcard_port_is_reachable_at_the_reported_address(host: str) -> None:
    if host == "[::1]" and not has_ipv6():
        pytest.skip("this machine has no IPv6")
    with closing(Listener(f"tcp://{host}:*")) as listener:
        check_is_met(listener)
        place, _, port = listener.address.removeprefix("tcp://").rpartition(":")
        assert place == host.replace("localhost", "127.0.0.1")
        assert int(port) > 0
        with pytest.raises(CannotBind, match=os.strerror(errno.EADDRINUSE)):
            Listener(f"tcp://{host}:{port}")
    with closing(Listener(f"tcp://{host}:{port}")) as again:
        assert again.address == f"tcp://{place}:{port}"


def test_a_port_can_be_bound_again_at_once_after_we_closed_a_connection() -> None:
    with closing(Listener("tcp://127.0.0.1:*")) as listener, dial(listener.address) as client:
        accept(listener).close()
        assert client.recv(1) == b""
        address = listener.address
    with closing(Listener(address)) as again:
        assert again.address == address


def test_a_socket_path_is_reachable_private_and_removed_on_close(tmp_path: Path) -> None:
    path = tmp_path / "socket"
    before = os.umask(0)
    try:
        with closing(Listener(f"ipc://{path}")) as listener:
            assert stat.S_IMODE(path.stat().st_mode) == 0o600
            assert listener.address == f"ipc://{path}"
            check_is_met(listener)
        assert os.umask(0) == 0, "the process goes on as it was"
    finally:
        os.umask(before)
    assert not path.exists()


def test_a_socket_path_gets_the_given_permissions(tmp_path: Path) -> None:
    with closing(Listener(f"ipc://{tmp_path}/socket", 0o660)):
        assert stat.S_IMODE((tmp_path / "socket").stat().st_mode) == 0o660


@LINUX_ONLY
def test_an_abstract_socket_is_reachable_and_leaves_no_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    name = f"@listener-{os.getpid()}"
    (tmp_path / name).write_text("of no concern")
    with closing(Listener(f"ipc://{name}")) as listener:
        assert listener.address == f"ipc://{name}"
        check_is_met(listener)
        with pytest.raises(CannotBind, match="is in use"):
            Listener(f"ipc://{name}")
    with closing(Listener(f"ipc://{name}")) as again:
        check_is_met(again)
    assert [path.name for path in tmp_path.iterdir()] == [name]


@LINUX_ONLY
def test_a_path_whose_owner_has_a_full_backlog_counts_as_in_use(tmp_path: Path) -> None:
    path = str(tmp_path / "socket")
    with ExitStack() as stack:
        owner = stack.enter_context(socket.socket(socket.AF_UNIX))
        owner.bind(path)
        owner.listen(0)
        error = 0
        while not error:
            waiting = stack.enter_context(socket.socket(socket.AF_UNIX))
            waiting.setblocking(False)
            error = waiting.connect_ex(path)
        with pytest.raises(CannotBind, match="is in use"):
            Listener(f"ipc://{path}")


@pytest.mark.parametrize("place", ["nowhere/socket", "x" * 200])
def test_a_bind_error_names_the_fix(tmp_path: Path, place: str) -> None:
    address = f"ipc://{tmp_path}/{place}"
    with pytest.raises(CannotBind) as refused:
        Listener(address)
    assert str(refused.value).startswith(f"cannot bind {address}: ")
    assert str(refused.value).endswith(
        "; stop the process that uses the address, or give --bind another address"
    )


def test_the_address_of_another_machine_is_not_reported_as_used(monkeypatch) -> None:
    def refuse(*_):  # Some systems allow every address, so a real one would not always fail.
        raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")

    monkeypatch.setattr(socket.socket, "bind", refuse)
    with pytest.raises(CannotBind, match="address; give --bind an address of this machine"):
        Listener("tcp://127.0.0.1:6001")


# --- connections --------------------------------------------------------------------------------


def test_an_accepted_socket_has_nodelay_and_keepalive() -> None:
    with (
        closing(Listener("tcp://127.0.0.1:*")) as listener,
        dial(listener.address),
        accept(listener) as accepted,
    ):
        assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        if sys.platform == "linux":
            names = ("TCP_KEEPIDLE", "TCP_KEEPINTVL", "TCP_KEEPCNT")
            options = [
                accepted.getsockopt(socket.IPPROTO_TCP, getattr(socket, name)) for name in names
            ]
            assert options == [15, 5, 10]


def test_clients_that_reset_before_the_accept_do_not_block_the_next_one() -> None:
    with closing(Listener("tcp://127.0.0.1:*")) as listener:
        for _ in range(3):
            client = dial(listener.address)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
            client.close()
        with dial(listener.address) as staying:
            name = staying.getsockname()
            while True:
                with accept(listener) as accepted:
                    accepted.settimeout(PATIENCE_S)
                    try:
                        if accepted.getpeername() == name:
                            break
                    except OSError:
                        pass


def test_an_accepted_unix_socket_takes_a_large_answer_at_once(tmp_path) -> None:
    with (
        closing(Listener(f"ipc://{tmp_path}/socket")) as listener,
        dial(listener.address),
        accept(listener) as accepted,
    ):
        assert accepted.send(bytes(100_000)) == 100_000


def test_an_acceptor_binds_again_after_the_file_of_its_socket_was_removed(tmp_path) -> None:
    checks, accepted = [], []
    with (
        closing(Listener(f"ipc://{tmp_path}/socket")) as listener,
        selectors.DefaultSelector() as selector,
    ):
        Acceptor(
            listener,
            selector,
            lambda _, check: checks.append(check),
            room=lambda: 1,
            on_full=pytest.fail,
            on_accepted=accepted.append,
        )
        (tmp_path / "socket").unlink()
        checks.pop()()
        with dial(listener.address) as client:
            [(key, _)] = selector.select(PATIENCE_S)
            key.data()
            accepted.pop().close()
            assert client.recv(1) == b""
    checks.pop()()
    assert not checks  # the listener is closed
