"""The handshakes of ZMTP: only WireError, and the same result however the bytes are cut."""

from contextlib import suppress

from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp import curve_handshake, exit_question, kill_order, worker_handshake
from balancer.system.process.process_state import exit_cause
from tests.faults.fuzz.guided.inputs import cut, outcome
from tests.faults.fuzz.samples import CURVE_OPENING, SERVER_OPENINGS

_NAME = exit_question.name_of(b"kill" * 6)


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


def exit_of_worker(data):
    """Read the data as a question how a worker has ended, and as the answer to one."""
    if name := exit_question.name_in(data):
        assert not kill_order.token_in(data), "a question is also a kill order"
        assert exit_question.name_in(next(exit_question.ask(name)).to_send) == name
    steps = exit_question.ask(_NAME)
    size = next(steps).read_bytes
    try:
        if len(data) < size:
            steps.throw(EOFError if len(data) % 2 else TimeoutError)
        else:
            steps.send(data[:size])
    except WireError:
        assert len(data) < size, "a whole answer is refused"
        return
    except StopIteration as end:
        code = end.value
    else:
        raise AssertionError("the question does not end")
    assert data[:size].endswith(exit_question.encode_answer(code))
    assert exit_cause(code).isprintable()


READERS = remote_worker, keyed_client, exit_of_worker


def check(data):
    if len(data) > 1:
        READERS[data[0] % len(READERS)](data[1:])


def seeds():
    streams = [*SERVER_OPENINGS, CURVE_OPENING]
    streams += kill_order.supervisor_greeting(), kill_order.encode_order(b"kill" * 6)
    streams.append(next(exit_question.ask(_NAME)).to_send)
    for code in 0, 7, -11, -100, -(1 << 15):
        streams.append(kill_order.supervisor_greeting() + exit_question.encode_answer(code))
    return [bytes([kind]) + one for one in streams for kind in range(len(READERS))]
