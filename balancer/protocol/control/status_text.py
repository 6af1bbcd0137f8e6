"""Format the status of a cluster as the text that the command ``status`` prints."""

from collections.abc import Mapping, Sequence
from typing import Any

from balancer.protocol.control.chart_points import service_statuses
from balancer.protocol.control.status_table import shortened, table_lines
from balancer.system.text.number_format import memory, plural, size, uptime
from balancer.system.text.printable_text import printable_block, printable_line

WHY_CHARACTERS_MAX = 80
_COLUMNS = (
    ("name", "WORKER"),
    ("state", "STATE"),
    ("pid", "PID"),
    ("served", "SERVED"),
    ("empty", "EMPTY"),
    ("timeout", "TIMEOUT"),
    ("died", "DIED"),
    ("garbled", "GARBLED"),
    ("restarts", "RESTARTS"),
    ("busy_ms", "BUSY"),
    ("request_age_ms", "HOLDS"),
    ("endpoint", "ADDRESS"),
    ("own_memory_bytes", "OWN"),
    ("shared_memory_bytes", "SHARED"),
    ("running", "RUNNING"),
    ("errors", "ERRORS"),
    ("why", "WHY"),
)
"""The key in a worker's status and the title of each column. Users' scripts read the columns by
position, so add a new column at the end, just before WHY, whose text may contain spaces."""
_MEMORY = {"own_memory_bytes", "shared_memory_bytes"}
_OPTIONAL = {"endpoint", "running", *_MEMORY}
"""The columns that are left out if no worker has a value for them."""
_NOT_COUNTED = dict.fromkeys(("served", "empty", "timeout", "died", "garbled", "busy_ms"))
"""A None for each of the balancer's counters that always has a column. While the balancer does not
answer, the status has zeros for them, which would be misleading. They are replaced with None, and
so shown as "-".
"""
_TEXTS = {"name", "state", "endpoint", "why"}
_DURATIONS_MS = {"busy_ms", "request_age_ms"}
"""The fields that are durations: a worker's total busy time, and the age of its request."""

_NO_FAILURES = {"answer", "empty", "hedged"}
"""The outcomes of an attempt that do not count as a failure of the pool. ``empty`` means that the
worker left the request to others, and ``hedged`` that it was slow, so that a second worker was
asked, too."""


def render(status: Mapping[str, Any], width: int = 0) -> str:
    """Format a cluster's status as the text that the command ``status`` prints. Its tables are
    fitted to ``width``, unless that is 0."""
    pools = pool_lines(status["pools"], width)
    unusable = [template for template in status.get("templates", ()) if template["why"]]
    unknown = {} if status["totals"] else _NOT_COUNTED
    blocks = (
        _cluster_lines(status["cluster"]),
        _worker_lines([worker | unknown for worker in status["workers"]], width),
        [_range_line(pool) for pool in status["pools"] if range_text(pool)],
        pools,
        [f"{one['pool']} is not preloaded: {printable_line(one['why'])}" for one in unusable],
        *(_stack_lines(worker) for worker in status["workers"] if worker["stack"]),
        _totals_lines(status["queue"], status["totals"]),
    )
    return "\n\n".join("\n".join(lines) for lines in blocks if lines) + "\n"


def _cluster_lines(cluster: Mapping[str, Any]) -> list[str]:
    name, bind = printable_line(str(cluster["name"])), printable_line(str(cluster["bind"]))
    state = "draining" if cluster["draining"] else "running"
    restarts = cluster["balancer_restarts"]
    restarted = f" ({plural(restarts, 'restart')}: figures since then)" if restarts else ""
    version = f"  version {_cell(cluster['version'])}"
    url = f"  {printable_line(cluster['url'])}" if cluster.get("url") else ""
    url += f"  dashboard {printable_line(cluster['dashboard'])}" if cluster.get("dashboard") else ""
    return [
        f"cluster {name}  {state}  {bind}  up {uptime(cluster['uptime_s'])}{url}",
        f"launcher {_cell(cluster['launcher_pid'])}  balancer {_cell(cluster['balancer_pid'])}"
        f"{restarted}  started {_cell(cluster['started_at'])}{version}",
    ]


def range_text(pool: Mapping[str, Any]) -> str | None:
    """Return a pool's range of workers, like "1..8", or None if their number is fixed."""
    least = pool.get("workers_min")
    most = pool.get("workers_max")
    return None if least == most else f"{least}..{most}"


def _range_line(pool: Mapping[str, Any]) -> str:
    return (
        f"pool {_cell(pool['name'])} has {plural(pool['workers'], 'worker')} "
        f"of {range_text(pool)}: {pool['started_on_demand']} started on demand, "
        f"{pool['stopped_idle']} stopped when idle"
    )


def pool_lines(pools: Sequence[Mapping[str, Any]], width: int = 0) -> list[str]:
    """Return a table that compares the pools, or nothing if there is only one."""
    pools = [pool for pool in pools if pool["name"]]
    if len(pools) < 2:
        return []
    shown = ["weight", *(["overflow"] if any(pool["overflow"] for pool in pools) else [])]
    titles = ["POOL", "ANSWERS", "ERRORS", "FAILED", "P50", "P99", *map(str.upper, shown), "ROUTES"]
    rows = [titles]
    for pool in pools:
        tries = pool["tries"]
        failed = sum(count for ended, count in tries.items() if ended not in _NO_FAILURES)
        figures = [
            tries["answer"],
            pool["errors"],
            failed,
            _ms(pool["p50_ms"]),
            _ms(pool["p99_ms"]),
        ]
        settings = [pool[key] for key in shown]
        rows.append([_cell(text) for text in (pool["name"], *figures, *settings)])
        rows[-1].append(printable_line(" ".join(pool["routes"])) or "-")
    return table_lines(rows, {0}, width)


def _ms(duration_ms: float | None) -> str | None:
    return None if duration_ms is None else f"{float(f'{duration_ms:.3g}'):.12g}ms"


def _worker_lines(workers: Sequence[Mapping[str, Any]], width: int) -> list[str]:
    if not workers:
        return ["no workers"]
    blank = {key for key in _OPTIONAL if all(_field(worker, key) == "-" for worker in workers)}
    if not any(worker.get("errors") for worker in workers):
        blank.add("errors")
    columns = [(key, title) for key, title in _COLUMNS if key not in blank]
    rows = [[title for _, title in columns]]
    rows += [[_field(worker, key) for key, _ in columns] for worker in workers]
    texts = {place for place, (key, _) in enumerate(columns) if key in _TEXTS}
    return table_lines(rows, texts, width)


def _tcp_address(worker: Mapping[str, Any]) -> str | None:
    address = str(worker.get("endpoint"))
    return address if address.startswith("tcp://") else None


def running_text(worker: Mapping[str, Any]) -> str | None:
    """Return how many requests a worker with ``--concurrency`` is running, like "12 of 64". Return
    None if the worker's status has no ``concurrency``."""
    concurrency = worker.get("concurrency")
    return None if concurrency is None else f"{worker['running']} of {concurrency}"


def why_text(worker: Mapping[str, Any]) -> str:
    """Return why a worker gets no requests, and the pids of its old processes that are still busy
    and of a replacement that is starting."""
    old = (f"old process {pid} is still busy" for pid in worker.get("old_pids", ()))
    new = worker.get("new_pid") and f"new process {worker['new_pid']} is starting"
    return "; ".join(filter(None, (worker.get("why"), *old, new)))


def _stack_lines(worker: Mapping[str, Any]) -> list[str]:
    lines = printable_block(worker["stack"]).splitlines()
    return [f"where {_cell(worker['name'])} hung:", *(f"    {line}" for line in lines)]


def _field(worker: Mapping[str, Any], key: str) -> str:
    if key == "endpoint":
        return _cell(_tcp_address(worker))
    if key == "running":
        return _cell(running_text(worker))
    value = worker.get(key)
    if key in _MEMORY and value is not None:
        return memory(value)
    if key in _DURATIONS_MS and value is not None:
        return f"{value / 1000:.1f}s"
    if key == "why":
        return shortened(_cell(why_text(worker)), WHY_CHARACTERS_MAX)
    return _cell(value)


def _cell(value: object) -> str:
    return "-" if value is None else printable_line(str(value))


def _totals_lines(queue: Mapping[str, Any], totals: Mapping[str, Any]) -> list[str]:
    """Return the lines with the queue and request counts, or a note that they are missing."""
    if not totals:
        return ["no figures: the balancer does not answer"]
    gone = totals["clients_gone"]
    dropped = f", {gone} dropped by their clients" if gone else ""
    lines = [
        f"queue     {queue['length']} of {queue['limit']} requests, "
        f"{size(queue['bytes'])} of {size(queue['limit_bytes'])}",
        f"requests  {totals['requests']}, answered {totals['answered']}{dropped}",
        f"tries     {totals['tries']}, failovers {totals['failovers']}, "
        f"late replies {totals['late_replies']}",
    ]
    if totals["hedged"]:
        lines.append(f"hedged    {totals['hedged']} of {totals['tries']} tries")
    if totals["batches"]:
        lines.append(f"batches   {totals['batches']}, of {totals['batched']} tries")
    for title, key in (("statuses", "by_status"), ("reasons", "by_reason")):
        if totals[key]:
            lines.append(f"{title:<8}  {_counts(totals[key])}")
    if calls := totals.get("calls"):
        lines.append(f"of these  HTTP requests ({_counts(service_statuses(totals)) or 'none'})")
        lines.append(f"          calls ({_counts(calls['by_status'])})")
    return lines


def _counts(by_name: Mapping[str, int]) -> str:
    return ", ".join(f"{_cell(name)}: {by_name[name]}" for name in sorted(by_name))
