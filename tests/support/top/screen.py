"""Draw the screen of ``top`` for a given status, without a terminal."""

from copy import deepcopy
from io import StringIO

from rich.cells import cell_len
from rich.console import Console

from balancer.cli.top.layout import render
from balancer.cli.top.state_and_keystrokes import Message, Model
from tests.support.fakes.answered_requests import answer
from tests.support.fakes.fake_cluster import status

NOW = 1_300.0


def model_of(*workers: Message, seconds: int = 100) -> Model:
    """It has seen so many seconds pass."""
    model = Model("shop", interval_s=1.0)
    model.on_connected()
    said = status("shop", *workers)
    for second in range(seconds):
        answer(said, {0.002: 1000 + 10 * second, 0.012: 20})
        model.on_message(NOW - seconds + second, deepcopy(said))
    return model


def shown(model: Model, width: int = 80, height: int = 24, now: float = NOW) -> str:
    """As plain text; it is exactly as large as the terminal."""
    console = Console(file=StringIO(), width=width, height=height, force_terminal=False)
    with console.capture() as capture:
        console.print(render(model, width, height, now))
    *lines, rest = capture.get().split("\n")
    assert rest == ""
    assert len(lines) == height
    assert {cell_len(line) for line in lines} == {width}
    return "\n".join(line.rstrip() for line in lines)
