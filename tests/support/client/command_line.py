"""Run the client's command line, as a process or inside the test's process."""

import io
import os
import sys
import tempfile

import pytest

from balancer.client.command_line.main import main
from balancer.protocol.vocabulary import Reason
from tests.support.fakes.fake_balancer import Answer, Asked, echo, refused

COMMAND = [sys.executable, "-m", "balancer.client"]


def run(
    *arguments: str | os.PathLike[str], stdin: str = "", is_terminal: bool = False, **variables: str
) -> tuple[int, str, str]:
    """Return the exit status, the output and the errors of the command."""
    output, errors = (io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
    with (
        pytest.MonkeyPatch.context() as patch,
        tempfile.TemporaryFile("w+", encoding="utf-8") as lines,
    ):
        lines.buffer.write(stdin.encode("utf-8", "surrogateescape"))
        lines.seek(0)
        for name, stream in (("stdin", lines), ("stdout", output), ("stderr", errors)):
            patch.setattr(sys, name, stream)
        patch.setattr(output, "isatty", lambda: is_terminal)
        for name, value in variables.items():
            patch.setenv(name, value)
        try:
            status = main([*map(os.fspath, arguments)])
        except SystemExit as end:
            status = end.code
    return status, output.buffer.getvalue().decode(), errors.buffer.getvalue().decode()


def knowing(asked: Asked) -> Answer:
    if asked.payload == "unknown":
        return refused(Reason.EXHAUSTED)
    return echo(asked)
