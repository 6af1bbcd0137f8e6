"""The state of a cluster as people see it."""

import pytest

from balancer.protocol.control.status_text import render
from tests.support.fakes.fake_cluster import pool
from tests.support.fakes.statuses import status, worker


def test_a_running_cluster_is_rendered_as_the_expected_table() -> None:
    shown = render(
        status(
            worker("server1-1", served=120, empty=7, busy_ms=61_234.0, request_age_ms=1_249.0),
            worker(
                "server2-1", state="gone", pid=None, died=3, restarts=2, why="killed by SIGKILL"
            ),
        )
    )
    assert shown == (
        "cluster default  running  tcp://127.0.0.1:5555  up 2h 13m\n"
        "launcher 4711  balancer 4712  started 2030-01-02T03:04:05Z  version 1.0\n"
        "\n"
        "WORKER     STATE   PID  SERVED  EMPTY  TIMEOUT  DIED  GARBLED  RESTARTS   BUSY  HOLDS"
        "  WHY\n"
        "server1-1  idle   4713     120      7        0     0        0         0  61.2s   1.2s\n"
        "server2-1  gone      -       0      0        0     3        0         2   0.0s      -"
        "  killed by SIGKILL\n"
        "\n"
        "queue     3 of 1024 requests, 1.5 KiB of 64 MiB\n"
        "requests  130, answered 124\n"
        "tries     140, failovers 12, late replies 2\n"
        "statuses  200: 120, 503: 4\n"
        "reasons   exhausted: 4\n"
    )


def test_memory_is_one_word_and_moves_no_column_but_the_reason() -> None:
    local = worker("a-1", own_memory_bytes=35 << 20, shared_memory_bytes=1536 << 20)
    remote = worker("b-1", pid=None, endpoint="tcp://10.0.0.2:7000", why="not reached")
    after = [line.split() for line in render(status(local, remote)).splitlines()[3:6]]
    assert [cells[12:] for cells in after] == [
        ["OWN", "SHARED", "WHY"],
        ["35MiB", "1.5GiB"],
        ["-", "-", "not", "reached"],
    ]
    for one in (local, remote):  # as on a system that does not tell them
        one["own_memory_bytes"] = one["shared_memory_bytes"] = None
    before = [line.split() for line in render(status(local, remote)).splitlines()[3:6]]
    assert before == [cells[:12] + cells[14:] for cells in after]


def test_only_a_cluster_with_concurrency_has_the_column_running() -> None:
    plain = worker("b-1")
    lines = render(status(worker("a-1", running=12, concurrency=64), plain)).splitlines()
    assert lines[3].endswith("RUNNING  WHY")
    assert lines[4].endswith("  12 of 64")
    assert lines[5].endswith("  -")
    assert "RUNNING" not in render(status(plain))


def test_several_pools_are_compared() -> None:
    tries = {"answer": 95, "empty": 7, "hedged": 4, "timeout": 1, "died": 2, "garbled": 0}
    old = pool("old", 4, weight=95, routes=["img/*", "thumb"], tries=tries, errors=3, p50_ms=1.234)
    snapshot = status()
    snapshot["pools"] = [pool("", 0), old]
    assert "POOL" not in render(snapshot)
    snapshot["pools"] += [pool("new", 1)]
    assert (
        "\n\n"
        "POOL  ANSWERS  ERRORS  FAILED     P50  P99  WEIGHT  ROUTES\n"
        "old        95       3       3  1.23ms    -      95  img/* thumb\n"
        "new         0       0       0       -    -       -  -\n"
        "\n"
    ) in render(snapshot)
    old["overflow"] = "new"
    assert "  WEIGHT  OVERFLOW  ROUTES\nold " in render(snapshot)
    assert "      95       new  img/* thumb\n" in render(snapshot)


def test_batches_are_shown_where_there_are_any() -> None:
    assert "\nbatches   12, of 90 tries\n" in render(status(batches=12, batched=90))
    assert "batches" not in render(status())


def test_after_a_balancer_restart_the_status_says_that_figures_count_from_then() -> None:
    snapshot = status()
    snapshot["cluster"]["balancer_restarts"] = 1
    assert "  balancer 4712 (1 restart: figures since then)  started" in render(snapshot)
    snapshot["cluster"]["balancer_restarts"] = 2
    assert "  balancer 4712 (2 restarts: figures since then)  started" in render(snapshot)


def test_requests_whose_client_has_left_are_told_apart() -> None:
    assert "requests  130, answered 124, 2 dropped by their clients\n" in render(
        status(clients_gone=2)
    )


def test_a_fresh_cluster_without_workers() -> None:
    shown = render(status(by_status={}, by_reason={}))
    assert "\n\nno workers\n\n" in shown
    assert "statuses" not in shown
    assert "reasons" not in shown


def test_workers_are_shown_even_if_the_balancer_does_not_answer() -> None:
    shown = render(status(worker("server1-1")) | {"totals": {}})
    assert "server1-1  idle" in shown
    assert shown.endswith("\n\nno figures: the balancer does not answer\n")


@pytest.mark.parametrize(
    ("uptime_s", "shown"),
    [
        (59.9, "59s"),
        (60.0, "1m 0s"),
        (3599.0, "59m 59s"),
        (3600.0, "1h 0m"),
        (86_399.0, "23h 59m"),
        (86_400.0, "1d 0h"),
        (30 * 86_400.0, "30d 0h"),
    ],
)
def test_the_uptime_is_told_in_its_two_largest_units(uptime_s: float, shown: str) -> None:
    snapshot = status()
    snapshot["cluster"]["uptime_s"] = uptime_s
    assert render(snapshot).splitlines()[0].endswith(f"  up {shown}")


@pytest.mark.parametrize(
    ("size_bytes", "shown"),
    [
        (0, "0 B"),
        (1023, "1023 B"),
        (1024, "1 KiB"),
        (1 << 20, "1 MiB"),
        (5 << 29, "2.5 GiB"),
        (5 << 40, "5120 GiB"),
    ],
)
def test_queued_bytes_are_shown_in_the_unit_that_fits(size_bytes: int, shown: str) -> None:
    snapshot = status()
    snapshot["queue"]["bytes"] = size_bytes
    assert f" requests, {shown} of 64 MiB\n" in render(snapshot)


def test_a_balancer_without_a_process_has_no_number() -> None:
    snapshot = status()
    snapshot["cluster"]["balancer_pid"] = None
    assert "\nlauncher 4711  balancer -  started " in render(snapshot)


def test_a_draining_cluster_says_so() -> None:
    snapshot = status()
    snapshot["cluster"]["draining"] = True
    assert render(snapshot).startswith("cluster default  draining  ")


def test_control_characters_of_workers_never_reach_the_terminal() -> None:
    evil = worker("a\x1b[2J", why="line\nand\rbell\a\u202e", stack="hangs\x1b[2J")
    shown = render(status(evil))
    assert "a\\u001b[2J" in shown
    assert "line\\nand\\u000dbell\\u0007\\u202e" in shown
    assert all(character.isprintable() for character in shown.replace("\n", ""))


def test_a_long_reason_is_truncated() -> None:
    lines = render(status(worker("a-1", why="x" * 500))).splitlines()
    assert lines[4].endswith("  " + "x" * 77 + "...")
    lines = render(status(worker("a-1", why="x" * 80))).splitlines()
    assert lines[4].endswith("  " + "x" * 80)


def test_the_stack_of_a_worker_that_hung_stands_below() -> None:
    stack = 'Thread 0x1 (most recent call first):\n  File "jobs.py", line 3 in \x1b[2Jspin'
    shown = render(status(worker("a-1", state="starting", stack=stack), worker("a-2")))
    assert (
        "where a-1 hung:\n"
        "    Thread 0x1 (most recent call first):\n"
        '      File "jobs.py", line 3 in \\u001b[2Jspin\n'
    ) in shown
    assert "where a-2" not in shown


def test_the_version_is_that_of_the_cluster_and_not_of_the_command() -> None:
    snapshot = status()
    snapshot["cluster"]["version"] = "31.4.1"
    assert render(snapshot).splitlines()[1].endswith("  version 31.4.1")


def table_in(state, width):
    return render(state, width).split("\n\n")[1].splitlines()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a-1", "server1-1", "make_thumbnail-1"])
@pytest.mark.parametrize("why", ["", "killed by SIGKILL", "it failed to start, " * 3 + "and ended"])
def test_a_terminal_loses_columns_from_the_right_and_no_reason(name, why) -> None:
    optional = {"own_memory_bytes": 35 << 20, "shared_memory_bytes": 9 << 20, "errors": 1}
    optional |= {"endpoint": "tcp://10.0.0.7:6000", "running": 1, "concurrency": 8}
    state = status(worker(name, state="starting", pid=4_194_303, why=why, **optional))
    whole = table_in(state, 0)
    assert len(whole[0].split()) == 17
    for width in range(80, max(map(len, whole)) + 1):
        titles, row = table_in(state, width)
        *kept, last = titles.split()
        assert max(len(titles), len(row)) <= width
        assert (kept, last) == (whole[0].split()[: max(9, len(kept))], "WHY")
        assert row.split()[:9] == whole[1].split()[:9]
        assert why in " ".join(render(state, width).split())
    assert [titles, row] == whole


def test_a_reason_that_does_not_fit_stands_below_the_table() -> None:
    state = status(worker("server1-1", why="killed by SIGKILL"), worker("server2-1", why="paused"))
    assert (
        "WORKER     STATE   PID  SERVED  EMPTY  TIMEOUT  DIED  GARBLED  RESTARTS  WHY\n"
        "server1-1  idle   4713       0      0        0     0        0         0  kill...\n"
        "server2-1  idle   4713       0      0        0     0        0         0  paused\n"
        "\n"
        "WHY of server1-1: killed by SIGKILL\n"
        "\n"
    ) in render(state, 80)


def test_the_first_nine_columns_stay_in_a_terminal_that_is_too_narrow_for_them() -> None:
    state = status(worker("a-1", why="paused"))
    assert table_in(state, 1)[0].split() == [*table_in(state, 0)[0].split()[:9], "WHY"]


def test_routes_that_do_not_fit_stand_below_the_table_of_pools() -> None:
    routes = [f"route-{number}" for number in range(20)]
    state = status() | {"pools": [pool("old", 1, routes=routes), pool("new", 1)]}
    shown = render(state, 80)
    assert max(map(len, shown.splitlines())) <= 80
    assert f"ROUTES of old: {' '.join(routes)}" in " ".join(shown.split())
