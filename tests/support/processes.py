"""Starting a process for a test, and looking at processes from outside."""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

PROJECT = Path(__file__).resolve().parents[2]


@contextmanager
def running(command: Sequence[str | Path], **options: Any) -> Iterator[subprocess.Popen[Any]]:
    """Run a command for the length of the block, then kill it. The options are ``Popen``'s."""
    with subprocess.Popen(command, **{"cwd": PROJECT, **options}) as process:
        try:
            yield process
        finally:
            process.kill()


def process_tree(pid: int) -> set[int]:
    """The process and everything that descends from it at this moment."""
    children: dict[int, list[int]] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                stat = (entry / "stat").read_text()
            except (FileNotFoundError, ProcessLookupError):
                continue
            children.setdefault(int(stat.rpartition(")")[2].split()[1]), []).append(int(entry.name))
    tree, pending = set(), [pid]
    while pending:
        tree.add(one := pending.pop())
        pending += children.get(one, [])
    return tree


def is_alive(pid: int) -> bool:
    """Whether the process runs: a zombie does not."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return False
    return stat.rpartition(")")[2].split()[0] != "Z"
