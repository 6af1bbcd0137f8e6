"""``python -m tests.tools.benchmarks.pools``: compare ``Executor`` with other pools of processes.

Each pool has 2 workers, which are new interpreters. Each measurement is a new process, whose script
imports only the pool that it measures. The pools take turns. It needs the extra ``bench``.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

OURS = "balancer"
SPAWN = 'multiprocessing.get_context("spawn")'
POOLS = {  # the imports, the pool, and a call
    OURS: ("from balancer import Executor", "Executor(2)", "submit(function, value)"),
    "standard": (
        "import multiprocessing\nfrom concurrent.futures import ProcessPoolExecutor",
        f"ProcessPoolExecutor(2, {SPAWN})",
        "submit(function, value)",
    ),
    "loky": ("import loky", "loky.ProcessPoolExecutor(2)", "submit(function, value)"),
    "pebble": (
        "import multiprocessing, pebble",
        f"pebble.ProcessPool(2, context={SPAWN})",
        "schedule(function, (value,))",
    ),
}
BACKENDS = {OURS: "import balancer.joblib_backend", "loky": ""}

POOL_SCRIPT = """
import os, time
began = time.perf_counter()
{imports}

def negate(number): return -number
def find_end(data): return data.find(b"z")  # reads every byte
def total(array): return int(array.sum())
def worker_pid(seconds): return time.sleep(seconds) or os.getpid()
def submit(function, value): return pool.{call}
def together(function, values):
    return [future.result() for future in [submit(function, value) for value in values]]
def in_turn(function, values):
    return [submit(function, value).result() for value in values]

if __name__ == "__main__":
    row, run = {row!r}, together
    if row == "start":
        with {pool} as pool:
            assert submit(negate, 7).result() == -7
        print([time.perf_counter() - began])
        raise SystemExit
    if row == "round-trip":
        run, function, values, expected = in_turn, negate, range(1000), range(0, -1000, -1)
    elif row == "tiny":
        function, values, expected = negate, range(20_000), range(0, -20_000, -1)
    elif row == "bytes":
        function, expected = find_end, range(20_000_000, 20_000_012)
        values = [b"a" * length + b"z" for length in expected]
    else:
        import numpy
        function, expected = total, [2_500_000 * number for number in range(1, 13)]
        values = [numpy.full(2_500_000, number, "int64") for number in range(1, 13)]
    with {pool} as pool:
        assert any(len(set(together(worker_pid, [0.02] * 4))) == 2 for _ in range(500))
        run(function, values[: 4 if len(values) < 100 else 200])
        began = time.perf_counter()
        results = run(function, values)
        seconds = time.perf_counter() - began
    assert results == list(expected)
    print([seconds / len(values)])
"""

JOBLIB_SCRIPT = """
import os, time
import numpy
from joblib import Parallel, delayed, parallel_config
{imports}

def part_total(array, part): return int(array.reshape(50, -1)[part].sum())
def worker_pid(seconds): return time.sleep(seconds) or os.getpid()
def written():
    # wchar lacks writes to a mapping. write_bytes lacks pipes and files in memory.
    with open("/proc/self/io") as file:
        counts = dict(line.split(":") for line in file)
    return numpy.array([int(counts["wchar"]), int(counts["write_bytes"])])

if __name__ == "__main__":
    array = numpy.arange(50, dtype="int64").repeat(500_000)
    with parallel_config(backend={backend!r}, n_jobs=2):
        calls = [delayed(worker_pid)(0.02)] * 4
        assert any(len(set(Parallel(batch_size=1)(calls))) == 2 for _ in range(500))
        before, began = written(), time.perf_counter()
        results = Parallel()(delayed(part_total)(array, part) for part in range(50))
        figures = [time.perf_counter() - began, int((written() - before).max())]
    assert results == [500_000 * part for part in range(50)]
    print(figures)
"""

ROWS = {  # the title, and the unit of time
    "start": ("from start to end with one call", "ms"),
    "round-trip": ("round trip", "us"),
    "tiny": ("20,000 tiny calls, per call", "us"),
    "bytes": ("20 MB of bytes as the argument, per call", "ms"),
    "array": ("a 20 MB array as the argument, per call", "ms"),
    "joblib": ("a 200 MB array shared by 50 joblib calls", "ms"),
}
PER_SECOND = {"ms": 1e3, "us": 1e6}


def scripts_of(row: str) -> dict[str, str]:
    if row == "joblib":
        return {
            name: JOBLIB_SCRIPT.format(backend=name, imports=imports)
            for name, imports in BACKENDS.items()
        }
    return {
        name: POOL_SCRIPT.format(row=row, imports=imports, pool=pool, call=call)
        for name, (imports, pool, call) in POOLS.items()
    }


def measure(script: str) -> list[float]:
    """Run a script and return its figures: the seconds, and for joblib the bytes written."""
    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder, "measurement.py")).write_text(script)
        return json.loads(subprocess.check_output([sys.executable, path], cwd=folder, timeout=300))


def compare(row: str, rounds: int) -> None:
    scripts = scripts_of(row)
    names = list(scripts)
    figures: dict[str, list[list[float]]] = {name: [] for name in names}
    for number in range(rounds):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            figures[name].append(measure(scripts[name]))
    title, unit = ROWS[row]
    print(f"{row}: {title}")
    seconds = {}
    for name in names:
        seconds[name], *written = map(statistics.median, zip(*figures[name], strict=True))
        note = f", the caller wrote {written[0] / 1e6:,.0f} MB" if written else ""
        print(f"  {name:<9}{seconds[name] * PER_SECOND[unit]:9.1f} {unit}{note}")
    best = min((name for name in names if name != OURS), key=seconds.__getitem__)
    print(f"  {'speed':<9}{seconds[best] / seconds[OURS]:9.2f} times that of {best}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="measurements for each median")
    parser.add_argument("--only", choices=ROWS, help="measure only this row")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    # An installed package is compiled. These first runs compile what is not.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    for script in scripts_of("start").values():
        measure(script)
    for row in [options.only] if options.only else ROWS:
        compare(row, options.rounds)


if __name__ == "__main__":
    main()
