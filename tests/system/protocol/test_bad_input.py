"""Whatever a client sends, it alone gets the answer to it; others are served as before."""

import random
import socket
import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgpack
import pytest
import zmq

from tests.support.clients import PlainClient, plain_client
from tests.support.cluster import LaunchedCluster
from tests.support.fakes.zmtp_dealer import greet
from tests.support.waiting import PATIENCE_S, wait_until

MEMORY_MARGIN_BYTES = 64 << 20
"""A leak of one large payload per message would be several times as much."""
GOOD = msgpack.packb("good")
LARGE = b"\xc6" + struct.pack(">I", 20_000_000) + bytes(20_000_000)
HUGE = b"\xc6" + struct.pack(">I", 40_000_000) + bytes(40_000_000)


def header(**fields: Any) -> list[bytes]:
    return [b"", msgpack.packb(fields), GOOD]


MALFORMED: dict[str, Sequence[bytes]] = {
    "an empty payload": [b"", b""],
    "an empty payload after a header": [b"", msgpack.packb({}), b""],
    "no delimiter": [GOOD, GOOD],
    "20 MB before the delimiter": [LARGE[:10_000_000], LARGE[:10_000_000], b"", GOOD],
    "10,000 frames and no delimiter": [b"x"] * 10_000,
    "10,000 body frames": [b"", *[b"x"] * 10_000],
    "10,000 empty frames": [b""] * 10_000,
    "three body frames": [b"", GOOD, GOOD, GOOD],
    "eight frames before the delimiter": [*[b"x"] * 8, b"", GOOD],
    "50 frames of 1 MB": [b"", *[bytes(1_000_000)] * 50],
    "a payload that is no msgpack": [b"", b"\xc1"],
    "half a payload": [b"", msgpack.packb("a text")[:-1]],
    "two payloads in one": [b"", GOOD + GOOD],
    "a payload that claims 4 G elements": [b"", b"\xdd\xff\xff\xff\xff"],
    "a payload that claims 4 GiB": [b"", b"\xc6\xff\xff\xff\xff"],
    "a payload of 100,000 nested lists": [b"", b"\x91" * 100_000 + b"\xc0"],
    "a payload of 100,000 nested maps": [b"", b"\x81\xc0" * 100_000 + b"\xc0"],
    "a payload with a map as a key": [b"", b"\x81\x80\xc0"],
    "a header that is no msgpack": [b"", b"\xc1", GOOD],
    "a header that is no map": [b"", msgpack.packb([1]), GOOD],
    "a header of nested lists": [b"", b"\x91" * 4000 + b"\xc0", GOOD],
    "a header that claims 4 G pairs": [b"", b"\xdf\xff\xff\xff\xff", GOOD],
    "a header above its limit": header(key="x" * 5000),
    "an unknown version": header(v=3),
    "a version that is no number": header(v="1"),
    "a timeout that is a text": header(timeout_ms="soon"),
    "a timeout below 0": header(timeout_ms=-1),
    "a timeout that is no number": header(timeout_ms=float("nan")),
    "a timeout without end": header(timeout_ms=float("inf")),
    "a try timeout that is a list": header(try_timeout_ms=[1]),
    "once as a number": header(once=1),
    "a route that is no text": header(route=b"bytes"),
    "a key that is a number": header(key=1),
    "an unknown priority": header(priority=3),
    "a priority that is a truth value": header(priority=True),
    "an id that is a float": header(id=7.0),
    "an id that is a boolean": header(id=True),
}
TOO_LARGE: dict[str, Sequence[bytes]] = {
    "a payload of 20 MB": [b"", LARGE],
    "a header and a payload of 20 MB": [b"", msgpack.packb({"id": "big"}), LARGE],
    "a payload of 40 MB": [b"", HUGE],
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[LaunchedCluster]:
    with LaunchedCluster("workers.demo:echo", "-w", "1") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def other(cluster: LaunchedCluster) -> Iterator[PlainClient]:
    with plain_client(cluster.address) as client:
        client.ask("connected")
        yield client


@pytest.fixture(autouse=True)
def everybody_else_is_served_as_before(
    cluster: LaunchedCluster, other: PlainClient
) -> Iterator[None]:
    """Around every test: same process, hardly more memory."""
    pid = cluster.look()["cluster"]["balancer_pid"]
    memory_bytes = resident_bytes(pid)
    yield
    assert other.ask("good")["body"] == "good"
    assert cluster.look()["cluster"]["balancer_pid"] == pid
    wait_until(lambda: resident_bytes(pid) < memory_bytes + MEMORY_MARGIN_BYTES)


def resident_bytes(pid: int) -> int:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmRSS:")[2].split()[0]) * 1024


@contextmanager
def dealer(cluster: LaunchedCluster) -> Iterator[zmq.Socket[bytes]]:
    with plain_client(cluster.address, zmq.DEALER) as client:
        yield client.socket


def envelope_of(frames: Sequence[bytes]) -> Sequence[bytes]:
    """What goes ahead of the answer: nothing that is cargo."""
    envelope = frames[: frames.index(b"") + 1] if b"" in frames else []
    return envelope if sum(map(len, envelope)) < 1_000_000 else []


@pytest.mark.parametrize("name", MALFORMED)
def test_a_malformed_request_gets_a_400(cluster: LaunchedCluster, name: str) -> None:
    frames = MALFORMED[name]
    times = 3 if len(frames) > 1000 or sum(map(len, frames)) > 1_000_000 else 50
    with dealer(cluster) as client:
        for _ in range(times):
            client.send_multipart(frames)
        for _ in range(times):
            *envelope, body = client.recv_multipart()
            reply = msgpack.unpackb(body)
            assert envelope == envelope_of(frames)
            assert (reply["status"], reply["reason"]) == (400, "malformed")
            assert reply["error"]


@pytest.mark.parametrize("name", TOO_LARGE)
def test_a_request_above_the_size_limit_gets_a_413(cluster: LaunchedCluster, name: str) -> None:
    frames = TOO_LARGE[name]
    with dealer(cluster) as client:
        for _ in range(5):
            client.send_multipart(frames)
            *envelope, body = client.recv_multipart()
            reply = msgpack.unpackb(body)
            assert envelope == envelope_of(frames)
            assert (reply["status"], reply["reason"]) == (413, "too_large")


def test_others_are_served_while_a_large_frame_arrives(
    cluster: LaunchedCluster, other: PlainClient
) -> None:
    with connection(cluster) as raw:
        greet(raw)
        raw.sendall(b"\x01\0\x02" + (1 << 29).to_bytes(8, "big"))
        for number in range(50):
            raw.sendall(bytes(2 << 20))
            assert other.ask(number)["body"] == number


def test_a_frame_above_1_gib_ends_the_connection(cluster: LaunchedCluster) -> None:
    with connection(cluster) as raw:
        greet(raw)
        raw.sendall(b"\x01\0\x02" + ((1 << 30) + 1).to_bytes(8, "big"))
        assert raw.recv(1 << 16) == b""


def test_random_bytes_on_the_port_harm_nobody(cluster: LaunchedCluster) -> None:
    """Some of them happen to be an old version of the protocol, and are answered in it."""
    for seed in range(20):
        with connection(cluster) as raw:
            try:
                raw.sendall(random.Random(seed).randbytes(1_000_000))
                raw.shutdown(socket.SHUT_WR)
                while raw.recv(1 << 16):
                    pass
            except OSError as error:
                if isinstance(error, TimeoutError):
                    raise  # otherwise it was closed with some of it unread


def test_a_client_that_speaks_an_old_version_is_answered(cluster: LaunchedCluster) -> None:
    """Version 1 of ZMTP is so simple that it can be written by hand: length, flags, bytes."""
    with connection(cluster) as raw:
        raw.sendall(b"\x01\x00" + b"\x01\x01" + bytes([len(GOOD) + 1, 0]) + GOOD)
        received = b""
        while b"good" not in received:
            chunk = raw.recv(1 << 16)
            assert chunk, "the connection has ended"
            received += chunk
    assert msgpack.packb({"status": 200})[1:] in received


@pytest.mark.parametrize(
    "words",
    [
        b"GET / HTTP/1.1\r\nHost: localhost\r\nUser-Agent: curl/8.5.0\r\nAccept: */*\r\n\r\n",
        b"POST /hello HTTP/1.1\r\nContent-Length: 300\r\n\r\n" + b"x" * 300,
        bytes.fromhex("16030100c8010000c40303") + bytes(189),
        b"\xff" + bytes(8) + b"\x7f\x03",
        b"",
    ],
    ids=["http", "http post", "tls", "half a greeting", "silence"],
)
def test_connections_that_speak_another_protocol_are_all_greeted(
    cluster: LaunchedCluster, words: bytes
) -> None:
    """What it hears is no HTTP: a client of that kind complains and leaves."""
    for _ in range(30):
        with connection(cluster) as raw:
            raw.sendall(words)
            assert raw.recv(1) == b"\xff"


@contextmanager
def connection(cluster: LaunchedCluster) -> Iterator[socket.socket]:
    host, _, port = cluster.address.removeprefix("tcp://").rpartition(":")
    with socket.create_connection((host, int(port)), timeout=PATIENCE_S) as raw:
        yield raw
