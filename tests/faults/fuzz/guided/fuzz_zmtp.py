"""The handshakes of ZMTP: only WireError, and the same result however the bytes are cut."""

from contextlib import suppress

from balancer.wire.encoding import WireError
from balancer.wire.zmtp import curve_handshake, kill_order, worker_handshake
from tests.faults.fuzz.guided.inputs import cut, outcome
from tests.faults.fuzz.samples import CURVE_OPENING, SERVER_OPENINGS


def remote_worker(data):
    for has_key in False, True:
        steps, rest = worker_handshake.examine(has_key), data
        with suppress(WireError, StopIteration):
            step = next(steps)
            for _ in range(len(data) + 20):
                if step.read_bytes > len(rest):
                    step = steps.throw(EOFError if len(data) % 2 else TimeoutError)
                else:
                    part, rest = rest[: step.read_bytes], rest[step.read_bytes :]
                    step = steps.send(part)
            raise AssertionError("the handshake does not end")


def keyed_client(data):
    def greet(pieces):
        handshake = curve_handshake.CurveHandshake()
        for piece in pieces:
            handshake.on_peer_data(piece)
        return handshake.has_opening, handshake.take_output()

    assert outcome(WireError, greet, [data]) == outcome(WireError, greet, cut(data))
    outcome(WireError, curve_handshake.CurveHandshake().on_socket_data, data)
    if kill_order.token_in(data):
        kill_order.allows_unwinding(data)


READERS = remote_worker, keyed_client


def check(data):
    if len(data) > 1:
        READERS[data[0] % len(READERS)](data[1:])


def seeds():
    streams = [*SERVER_OPENINGS, CURVE_OPENING]
    streams += kill_order.supervisor_greeting(), kill_order.encode_order(b"kill" * 6)
    return [bytes([kind]) + one for one in streams for kind in range(len(READERS))]
