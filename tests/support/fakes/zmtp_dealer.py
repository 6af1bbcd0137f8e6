"""What a client of ZMTP 3.1 says first, for tests that speak the protocol by hand."""

from balancer.protocol.wire.zmtp.zmtp_frames import MORE, encode_command, encode_head

GREETING = b"\xff" + bytes(7) + b"\x01\x7f\x03\x01" + b"NULL".ljust(20, b"\0") + bytes(32)
READY = encode_command(b"READY", b"\x0bSocket-Type\0\0\0\x06DEALER")
OPENING = GREETING + READY


def encode_message(frames):
    *first, last = frames
    start = b"".join(encode_head(MORE, len(frame)) + frame for frame in first)
    return start + encode_head(0, len(last)) + last


def greet(raw):
    """Make the handshake on a socket. libzmq takes no message before it has sent its own READY."""
    raw.sendall(OPENING)
    received = b""
    while not received.endswith(b"balancer"):
        chunk = raw.recv(1)
        assert chunk, "the connection has ended in the handshake"
        received += chunk
