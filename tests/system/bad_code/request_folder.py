"""Read what a request has recorded in its folder."""

from pathlib import Path

from tests.support.processes import is_alive


def programs(folder):
    pids = folder / "pids"
    return [*map(int, pids.read_text().split())] if pids.exists() else []


def running_programs(folder):
    return [*filter(is_alive, programs(folder))]


def temp_dirs(folder):
    return [*map(Path, (folder / "temp_dirs").read_text().split())]
