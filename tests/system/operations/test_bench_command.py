"""``run_cluster.py bench`` on real clusters: its figures agree with those of everybody else."""

import json
import os
import pty
import re
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.ports import free_address
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.fixture(scope="module")
def cluster() -> Iterator[LaunchedCluster]:
    with LaunchedCluster("workers.demo:slow", "-w", "1", *LONG_TIMEOUTS) as cluster:
        yield cluster


def bench(name: str, *arguments: str) -> tuple[int, str, str]:
    """Exit code, stdout and stderr."""
    done = command_here("bench", "--name", name, f"--timeout={PATIENCE_S:g}s", *arguments)
    return done.returncode, done.stdout, done.stderr


def measured(name: str, *arguments: str) -> tuple[int, dict[str, Any]]:
    """Exit code and the object on stdout; nothing else may be written without a terminal."""
    code, out, err = bench(name, "--json", *arguments)
    assert err == ""
    return code, json.loads(out)


def assert_adds_up(result: dict[str, Any]) -> None:
    """Every request is in each of the sums."""
    interrupted = result["unanswered_by_reason"].get("interrupted", 0)
    assert result["sent"] == result["answered"] + result["unanswered"]
    assert result["sent"] == result["ok"] + result["failed"] + interrupted
    assert result["answered"] == sum(result["by_status"].values())
    assert result["unanswered"] == sum(result["unanswered_by_reason"].values())
    assert sum(result["timeline"]["ok"]) == result["ok"] == result["by_status"].get("200", 0)
    assert sum(result["timeline"]["failed"]) == result["failed"]


# --- agreement ----------------------------------------------------------------------------------


def test_workers_killed_under_a_fixed_rate_cost_no_answer(tmp_path: Path) -> None:
    runs, go = tmp_path / "runs", tmp_path / "go"
    request = json.dumps({"until": str(go), "record": str(runs)})
    arguments = ["--rate=100", "--duration=500ms", "--kill-every=200ms", "--request", request]

    def release_after_two_kills():
        try:
            wait_until(lambda: cluster.log().count("is killed (by bench)") == 2, what="two kills")
        finally:
            go.touch()

    with LaunchedCluster("tests.support.handlers.jobs:work", "-w", "2", *LONG_TIMEOUTS) as cluster:
        cluster.wait_for_workers(2)
        with ThreadPoolExecutor() as threads:
            releasing = threads.submit(release_after_two_kills)
            code, result = measured(cluster.name, *arguments)
            releasing.result()
        wait_until(lambda: [one["restarts"] for one in cluster.look()["workers"]] == [1, 1])
        status = wait_until(lambda: (found := cluster.look())["totals"] and found)
    assert code == 0
    assert_adds_up(result)
    assert (result["schedule"]["due"], result["sent"], result["ok"]) == (50, 50, 50)
    assert result["kills"]["workers"] == sum(result["timeline"]["kills"]) == 2
    assert result["kills"]["missed"] == {}
    assert result["kills"]["caught_requests"] <= result["failovers"]
    # What the balancer counted, and what the handler wrote down.
    totals, failed_tries = status["totals"], sum(result["failed_tries"].values())
    assert result["failed_tries"].get("died", 0) == sum(one["died"] for one in status["workers"])
    assert (totals["requests"], totals["by_status"]) == (50, {"200": 50})
    assert (totals["tries"], totals["failovers"]) == (50 + failed_tries, failed_tries)
    assert 50 <= len(runs.read_text().splitlines()) <= 50 + failed_tries


def test_the_payload_arrives_as_it_is_and_errors_are_counted(cluster: LaunchedCluster) -> None:
    """``slow`` cannot sleep for 2 KiB of zeros, and says so."""
    code, result = measured(
        cluster.name, "--rate", "50", "--duration", "200ms", "--payload", "2KiB"
    )
    assert code == 1
    assert_adds_up(result)
    assert result["by_status"] == {"500": 10}
    assert result["by_reason"] == {"handler_error": 10}
    assert r"\x00\x00" in result["first_errors"]["500 handler_error"]
    assert result["load"]["payload_bytes"] == 2048 + 3


def test_bench_works_with_an_address_and_no_cluster_name(cluster: LaunchedCluster) -> None:
    code, result = measured(
        "nobody", "--connect", cluster.address, "--rate", "20", "--duration", "200ms", "--request=0"
    )
    assert code == 0
    assert (result["sent"], result["cluster"], result["address"]) == (4, None, cluster.address)


# --- the end ------------------------------------------------------------------------------------


def test_without_a_cluster_it_says_how_to_start_one() -> None:
    code, out, err = bench("nobody-is-here")
    assert (code, out) == (1, "")
    assert err.startswith("no cluster named 'nobody-is-here' is running")


def test_bench_fails_with_a_hint_if_nothing_listens_at_the_address(tmp_path: Path) -> None:
    address = f"ipc://{tmp_path}/nobody"
    code, out, err = bench("x", "--connect", address, "--timeout=50ms", "--duration=10m")
    assert (code, out) == (1, "")
    assert f"nothing answers at {address}; start a cluster there with: " in err


def test_bench_refuses_to_kill_workers_of_another_cluster_than_the_one_it_loads(
    cluster: LaunchedCluster,
) -> None:
    other = free_address()
    code, out, err = bench(cluster.name, "--connect", other, "--kill-every", "100ms")
    assert (code, out) == (2, "")
    assert f"listens on {cluster.address}, not on {other}" in err
    assert [worker["restarts"] for worker in cluster.look()["workers"]] == [0]


# --- what a person sees -------------------------------------------------------------------------


def test_progress_is_drawn_until_ctrl_c_prints_what_was_measured(cluster: LaunchedCluster) -> None:
    ours, theirs = pty.openpty()
    os.set_blocking(ours, False)
    load = ["--duration=10m", "--timeout=5m", "--request=0.01"]
    command = run_cluster_command("bench", "--name", cluster.name, *load)
    data = bytearray()

    def drawn():
        with suppress(BlockingIOError):
            data.extend(os.read(ours, 1 << 16))
        return data.decode(errors="replace")

    with running(command, stdout=subprocess.PIPE, stderr=theirs, text=True) as process:
        wait_until(lambda: re.search(r"/600 s  [1-9]\d* answers  \d+/s  0 failed", drawn()))
        process.send_signal(signal.SIGINT)
        out, _ = process.communicate(timeout=PATIENCE_S)
    wait_until(lambda: drawn().endswith("\r\x1b[K"), what="a wiped line")
    os.close(ours)
    os.close(theirs)
    assert process.returncode == 130
    assert "\x1b" not in out
    assert out.startswith(f"cluster {cluster.name} at {cluster.address}: ")
    for line in (r"requests +[\d,]+ in ", "status 200 .* m?s", "interrupted"):
        assert re.search(f"^{line}", out, re.M), out
