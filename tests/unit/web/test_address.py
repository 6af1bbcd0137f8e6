"""The address of a web server."""

import socket

import pytest

from balancer.web.address import Address, CannotBind, listen, parse_address
from tests.support.cluster import command_here


def test_a_taken_address_names_the_fix() -> None:
    with socket.create_server(("127.0.0.1", 0)) as first:
        address = Address(*first.getsockname())
        with pytest.raises(CannotBind, match=r"another process uses this port; .* with --http"):
            listen(address, "--http")


@pytest.mark.parametrize(
    "address", ["0.0.0.0:8080", "[::]:8080", "192.168.1.4:8080", "example.org:8080", "10.0.0.1:80"]
)
def test_an_address_beyond_loopback_is_refused_with_the_fix(address: str) -> None:
    with pytest.raises(
        CannotBind,
        match=(
            r"only loopback addresses are allowed without TLS and a token: .* add --tls-cert, "
            r"--tls-key and --token"
        ),
    ):
        parse_address(address)


@pytest.mark.parametrize(
    "address", ["", "8080", "localhost", "127.0.0.1:", "127.0.0.1:99999", "::1:8"]
)
def test_an_invalid_address_is_refused_with_an_example(address: str) -> None:
    with pytest.raises(CannotBind, match=r"write HOST:PORT, such as 127\.0\.0\.1:8080"):
        parse_address(address)


@pytest.mark.parametrize(
    ("address", "host"),
    [("127.0.0.1:8080", "127.0.0.1"), ("localhost:8080", "127.0.0.1"), ("[::1]:8080", "::1")],
)
def test_a_loopback_address_is_parsed_into_host_and_port(address: str, host: str) -> None:
    assert parse_address(address) == (host, 8080)


@pytest.mark.parametrize(
    ("address", "fix"),
    [
        ("0.0.0.0:8000", "refused"),
        ("192.168.1.4:8000", "refused"),
        ("[::]:8000", "refused"),
        (":8000", "':8000' names no host; write 127.0.0.1:8000"),
    ],
)
def test_the_command_line_names_an_address_that_works(address, fix):
    done = command_here("--http", address, "--print-config")
    assert done.returncode == 2
    assert fix in done.stderr
    assert "127.0.0.1:8000" in done.stderr
