"""Key files, token files, lines and the values of options: only ValueError, and round trips."""

import os

from zmq.utils import z85

from balancer.config.options import OPTIONS
from balancer.protocol.net.keys.key_file import KeyFileError, format_line, read_secrets
from balancer.protocol.net.keys.token_file import read_tokens
from tests.faults.fuzz.guided.inputs import file_with, outcome

KINDS = [*{option.kind.metavar: option.kind for option in OPTIONS}.values()]


def files(data):
    with file_with(data) as path:
        if (secrets := outcome(KeyFileError, read_secrets, path)) is not KeyFileError:
            assert all(z85.encode(z85.decode(one)) == one for one in secrets)
        outcome(ValueError, read_tokens, path)


def check(data):
    if not data or data[0] >= len(KINDS):
        return files(data[1:])
    kind, text = KINDS[data[0]], os.fsdecode(data[1:])
    if (value := outcome(ValueError, kind.read, text)) is not ValueError:
        written = kind.write(value)
        assert kind.write(kind.read(written)) == written, text


def seeds():
    line = format_line(z85.encode(bytes(range(32))))
    texts = line, f"# old\r\n{line}{line}", bytes(24).hex()
    found = [b"\xff" + one.encode(code) for one in texts for code in ("utf-8", "utf-16")]
    values = {option.shown_default for option in OPTIONS if not option.default_text}
    values |= {"tcp://[::1]:1", "ipc://a", "dask://a:1", "unix:a", "a:1", "a:b(1)", "::1", "1..2"}
    return found + [bytes([at]) + one.encode() for at in range(len(KINDS)) for one in values]
