"""mypy checks the messages between launcher and balancer, where they are sent and read."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes import PROJECT

pytestmark = pytest.mark.style

PROGRAM = """\
# mypy: enable-error-code="exhaustive-match"
from balancer.control.balancer_protocol import Answer, Command, Report
from balancer.launcher.context import LauncherContext
from balancer.launcher.services.balancer_process import BalancerProcess
from balancer.server.launcher_channel import LauncherChannel

def use(
    context: LauncherContext,
    balancer: BalancerProcess,
    launcher: LauncherChannel,
    command: Command,
    report: Report,
    answer: Answer,
) -> None:
    {}
"""
CASES = {
    # A statement that passes, a part of it, and the mistake that replaces this part.
    "a field that a slot sends": (
        'context.send_to_balancer({"op": "add", "slot": "a-1", "pool": "a"})',
        '"pool"',
        '"pol"',
    ),
    "a field that the shutdown sends": (
        'balancer.ask_to_stop({"op": "drain", "timeout_s": 1.0}, 2.0)',
        "timeout_s",
        "timeout",
    ),
    "a kind that the launcher sends": (
        'balancer.send({"op": "retire", "slot": "a-1"})',
        "retire",
        "retired",
    ),
    "a field that the balancer sends": (
        'launcher.send({"op": "ready", "slot": "a-1", "incarnation": 1})',
        "incarnation",
        "incarnaton",
    ),
    "an optional field that the balancer sends": (
        'launcher.send({"op": "recycle", "slot": "a", "incarnation": 1, "why": "", "address": ""})',
        "address",
        "adress",
    ),
    "a field that the balancer reads": (
        'if command["op"] == "dial": print(command["endpoint"])',
        "endpoint",
        "end_point",
    ),
    "a field that the launcher reads": (
        'if report["op"] == "lost": print(report["cause"])',
        "cause",
        "case",
    ),
    "a figure that the launcher reads": (
        'if answer["op"] == "status": print(answer["workers"]["a-1"]["overdue_s"])',
        "overdue_s",
        "overdue",
    ),
    "a kind that is not handled": (
        'match answer["op"]:\n        case "status" | "trace": pass',
        ' | "trace"',
        "",
    ),
}


@pytest.fixture(scope="module")
def rejected(tmp_path_factory: pytest.TempPathFactory) -> set[str]:
    """Run mypy once on both versions of each case. Return the names of the files with errors."""
    folder = tmp_path_factory.mktemp("programs")
    for number, (statement, part, mistake) in enumerate(CASES.values()):
        (folder / f"right_{number}.py").write_text(PROGRAM.format(statement))
        wrong = statement.replace(part, mistake)
        (folder / f"wrong_{number}.py").write_text(PROGRAM.format(wrong))
    command = [sys.executable, "-m", "mypy", "--cache-dir", folder / "cache", *folder.glob("*.py")]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True)
    assert done.returncode in (0, 1), done.stdout + done.stderr  # 2: nothing was checked
    return {Path(file).stem for file in re.findall(r"^(.+?):\d+: error", done.stdout, re.M)}


@pytest.mark.parametrize("case", CASES)
def test_mypy_rejects_a_mistake_in_a_message_and_accepts_the_right_spelling(
    case: str, rejected: set[str]
) -> None:
    number = list(CASES).index(case)
    assert f"wrong_{number}" in rejected
    assert f"right_{number}" not in rejected
