"""Tables, figures and commands of the pages agree with the program and with each other."""

import re
import subprocess
import sys
import threading
import time

import msgpack
import pytest
import zmq

from balancer.config.options import OPTIONS
from balancer.core.dispatcher import Dispatcher
from balancer.core.events import DrainStarted
from balancer.core.limits import Limits
from balancer.server.transport import Transport
from tests.manual.pages import (
    COMPILE_LINE_MARK,
    LOOP_MARK,
    PAGES,
    PYTHON,
    README,
    TEST_LINE_MARK,
    Page,
    page,
)
from tests.support.processes import PROJECT

CONFIGURATION = page("balancer/docs/configuration.md")
PERFORMANCE = page("balancer/docs/performance.md")
HOW_IT_WORKS = page("balancer/README.md")


def test_the_table_of_options_is_the_programs_own() -> None:
    rows = re.findall(r"^\| `(\w+)` \| (.*?) \| (.*?) \|$", CONFIGURATION.text, re.M)
    names = [option.name for option in OPTIONS if option.in_file]
    table = [row for row in rows if row[0] in names]
    assert table == [(o.name, o.shown_default, o.help) for o in OPTIONS if o.in_file]


def test_the_limits_in_the_readme_are_the_defaults() -> None:
    rows = re.findall(r"^\| .* \| `(--[\w-]+)` \| (.*) \|$", README.text, re.M)
    assert rows
    defaults = {option.flag: option.shown_default for option in OPTIONS}
    assert dict(rows) == {flag: defaults[flag] for flag, _ in rows}


def test_the_figures_in_the_readme_are_those_of_the_performance_page() -> None:
    section = README.text.partition("## Performance")[2].partition("\n## ")[0]
    figures = re.findall(r"\d+,\d{3}", section)
    assert figures
    assert [figure for figure in figures if f"{figure}/s" not in PERFORMANCE.text] == []


def test_the_test_line_of_the_readme_is_the_one_that_ci_runs() -> None:
    lines = [line for line in README.text.splitlines() if TEST_LINE_MARK in line]
    assert lines == [
        f"python3 -m venv .venv && .venv/bin/{TEST_LINE_MARK} && {PYTHON} -m pytest",
    ]
    assert TEST_LINE_MARK in (PROJECT / ".ci" / "run").read_text()


def test_the_line_that_compiles_is_the_one_that_ci_runs() -> None:
    lines = [line for line in PERFORMANCE.text.splitlines() if COMPILE_LINE_MARK in line]
    assert lines == [f"{COMPILE_LINE_MARK} .venv/bin/pip install -q -e ."]
    ci = (PROJECT / ".ci" / "run").read_text()
    assert f'"{COMPILE_LINE_MARK}" {PERFORMANCE.name}' in ci


def test_the_loop_that_is_shown_is_a_balancer() -> None:
    """Run it on the real parts: it answers a request, and ends when told to drain."""
    loop = next(block.text for block in HOW_IT_WORKS.blocks if LOOP_MARK in block.text)
    transport = Transport(Limits(), "docs", 64)
    dispatcher = Dispatcher(Limits(), ["absent"])
    transport.frontend.bind("tcp://127.0.0.1:*")
    address = transport.frontend.address

    def ask_and_stop() -> None:
        context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        client = context.socket(zmq.REQ)
        client.connect(address)
        client.send(msgpack.packb("hello"))
        replies.append(msgpack.unpackb(client.recv()))
        transport.emit(DrainStarted(1.0))
        client.send(msgpack.packb("wake up"))
        client.close(0)
        context.term()

    replies: list[dict[str, object]] = []
    thread = threading.Thread(target=ask_and_stop)
    thread.start()
    exec(loop, {"dispatcher": dispatcher, "transport": transport, "clock": time.monotonic})
    thread.join(5)
    transport.close()
    assert [reply["reason"] for reply in replies] == ["no_workers"]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_every_link_leads_somewhere(page: Page) -> None:
    for target in re.findall(r"\]\((?!https?:)([^)]+)\)", page.text):
        path, _, anchor = target.partition("#")
        file = (page.path.parent / path).resolve() if path else page.path
        assert file.exists(), target
        if anchor:
            headings = re.findall(r"^#+ (.+)$", file.read_text(encoding="utf-8"), re.M)
            assert anchor in map(anchor_of, headings), target


def anchor_of(heading: str) -> str:
    """Return the anchor that GitHub makes of a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


LONGER_RUNS = {
    command for page in PAGES for command in re.findall(r"`python -m (tests\.[^`]+)`", page.text)
}


@pytest.mark.parametrize("command", sorted(LONGER_RUNS))
def test_a_longer_run_has_the_options_that_are_shown(command: str) -> None:
    module, *words = command.split()
    help = [sys.executable, "-m", module, "--help"]
    shown = subprocess.run(help, cwd=PROJECT, capture_output=True, text=True, timeout=60)
    for option in (word for word in words if word.startswith("--")):
        assert option in shown.stdout + shown.stderr
    assert "usage: " in shown.stdout + shown.stderr
