"""Which addresses a cluster may listen on."""

import os
from pathlib import Path

import pytest

from balancer.system.text.run_and_install_commands import TO_TYPE
from tests.unit.config.configuring import (
    configure,
    file_refusal,
    refusal,
)


@pytest.mark.parametrize(
    "address",
    [
        "tcp://*:5555",
        "tcp://0.0.0.0:5555",
        "tcp://10.0.0.1:5555",
        "tcp://example.org:5555",
        "tcp://127.0.0.1.example.org:5555",
        "tcp://[::]:5555",
        "tcp://127.0.0.256:5555",
    ],
)
def test_an_address_that_others_can_reach_is_refused(address: str, tmp_path: Path) -> None:
    reason = (
        f"refused: {address!r} would open the cluster to the network without encryption; "
        "add --key FILE (if the cluster has no key file yet, "
        f"run '{TO_TYPE} key > cluster.key')"
    )
    assert refusal(bind=address) == reason
    text = f'[[pool]]\nendpoints = ["{address}"]'
    assert file_refusal(tmp_path, text) == reason


@pytest.mark.parametrize("address", ["tcp://*", "tcp://eth0;127.0.0.1:5555", "tcp://:5555"])
def test_an_address_needs_one_host_and_a_port(address):
    assert "like tcp://127.0.0.1:5555" in refusal(bind=address)


@pytest.mark.parametrize(
    "address",
    ["tcp://127.0.0.1:1", "tcp://127.9.9.9:65535", "tcp://localhost:80", "tcp://[::1]:80"],
)
def test_every_loopback_address_is_accepted(address: str) -> None:
    assert configure(bind=address).bind == address


@pytest.mark.parametrize("port", [":0", ":65536", ":*", ":", "", ":http", ":+1"])
def test_a_port_that_does_not_exist_is_refused(port: str) -> None:
    assert "needs a port from 1 to 65535" in refusal(bind=f"tcp://127.0.0.1{port}")


@pytest.mark.parametrize("address", ["", "5555", "127.0.0.1:5555", "udp://127.0.0.1:1", "tcp://\n"])
def test_an_invalid_address_is_refused(address: str) -> None:
    assert "is not an address; write tcp://127.0.0.1:5555" in refusal(bind=address)


@pytest.mark.parametrize("address", ["ipc://", "ipc://*", "ipc:///tmp/"])
def test_an_ipc_address_needs_a_path(address: str) -> None:
    assert "names no socket" in refusal(bind=address)


def test_an_ipc_path_may_be_107_bytes_long_and_no_longer() -> None:
    two_bytes = os.fsdecode("é".encode())  # one letter, if the locale has UTF-8
    fits = "ipc:///" + two_bytes * 53
    assert configure(bind=fits).bind == fits
    assert "109 bytes long; the system's limit is 107" in refusal(bind=fits + two_bytes)
