"""ZMTP: only WireError, the same messages however they are cut, and fast paths that agree."""

from contextlib import suppress

from balancer.wire.client_request import FRAMES_MAX, encode_request
from balancer.wire.encoding import LARGE_BYTES, WireError
from balancer.wire.zmtp import curve_handshake, kill_order, req_rep, worker_handshake, zmtp_client
from balancer.wire.zmtp.zmtp_frames import FRAMING, MORE, OLD_FRAMING, Decoder, encode_command
from balancer.wire.zmtp.zmtp_handshake import GREETING, Peer
from tests.faults.fuzz.guided.inputs import cut, outcome

LIMITS = 1 << 20, FRAMES_MAX + 1
LARGE, LARGE_MARK = b"L" * LARGE_BYTES, b"<L>"
"""A short mark in the input stands for the content of a large frame."""


def read(reader, pieces, most):
    messages, state = [], "open"
    try:
        for piece in pieces:
            reader.feed(piece)
            messages += reader.take(most)
            while reader.has_more:
                messages += reader.take(most)
    except WireError:
        state = "refused"
    return [(one, decoded(envelope, reader.framing)) for one, envelope in messages], state


def decoded(envelope, framing):
    """Return the frames of an envelope, whose heads may be spelt in several ways."""
    decoder = Decoder(framing, LIMITS[0], 300)
    decoder.feed(envelope + framing.write(0, 0))
    return decoder.take(300)[0][0]


def frames(data):
    whole = read(Decoder(FRAMING, *LIMITS), [data], 64)
    general = FRAMING._replace(has_short_heads=False)
    assert whole == read(Decoder(general, *LIMITS), [data], 64)
    assert whole == read(Decoder(FRAMING, *LIMITS), cut(data), 1)
    for message, _ in whole[0]:
        if max(map(len, message)) < 256:
            decoder = zmtp_client.ReplyDecoder(len(message))
            decoder.feed(GREETING + zmtp_client.encode_message(message))
            assert decoder.take() == [message]


def client(data):
    whole, split = Peer(*LIMITS), Peer(*LIMITS)
    found, found_split = read(whole, [data], 64), read(split, cut(data), 1)
    if data[0] == 0xFF or whole.is_ready:  # HTTP and TLS are recognized only in the first read
        assert found == found_split
        assert found[1] == "refused" or whole.to_send == split.to_send
    outcome(WireError, whole.end)


def local_worker(data):
    def receive(pieces):
        receiver = req_rep.Receiver(req_rep.REP, LIMITS[0])
        return [found for piece in pieces if (found := receiver.take(piece))]

    outcome(WireError, receive, cut(data))
    opening = req_rep.encode_opening(req_rep.REP)
    general = outcome(WireError, receive, [opening, data])
    if general is not WireError:
        # An invalid message that is still incomplete may be refused sooner if it comes in pieces.
        split = outcome(WireError, receive, cut(opening + data))
        assert split == general or (general, split) == ([], WireError)
    if (fast := req_rep.frames_of(data)) is not None:
        assert general == [fast] == [req_rep.frames_of(req_rep.encode(fast))]
    if (frame := req_rep.frame_of(data)) is not None:
        assert general == [[frame]]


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


READERS = frames, client, local_worker, remote_worker, keyed_client


def check(data):
    if len(data) > 1:
        READERS[data[0] % len(READERS)](data[1:].replace(LARGE_MARK, LARGE, 3))


def seeds():
    messages = [[b"id", b"", *encode_request(5)], [b"", LARGE], [LARGE, b"", b"a"], [b"a", b""] * 8]
    bodies = [*map(zmtp_client.encode_message, messages), encode_command(b"PING", b"\0\1x")]
    streams = [*bodies, b"".join(bodies), *map(req_rep.encode, [[b"a"], [b"h", LARGE], [b"a"] * 3])]
    for kind in b"DEALER", b"REP", b"ROUTER":
        streams.append(zmtp_client.encode_opening(b"" if kind == b"ROUTER" else b"me", kind))
        streams.append(streams[-1] + encode_command(b"PONG") + b"".join(bodies))
    streams.append(OLD_FRAMING.write(0, 0) + OLD_FRAMING.write(MORE, 0) + OLD_FRAMING.write(0, 0))
    streams.append(curve_handshake.GREETING + encode_command(b"HELLO", bytes(194)))
    streams += kill_order.supervisor_greeting(), kill_order.encode_order(b"kill" * 6)
    kinds = range(len(READERS))
    return [bytes([kind]) + one.replace(LARGE, LARGE_MARK) for one in streams for kind in kinds]
