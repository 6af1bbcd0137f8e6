"""Measure large values beside ProcessPoolExecutor, and uploads beside mosec and FastAPI.

Each contestant has 2 workers and one caller. The contestants take turns. A time is the median of
the rounds, and a ratio is the median of the rounds' ratios. Processor time is that of the caller
and of all processes of the contestant. Growth is the peak of a process's resident memory above what
it had before its first large request, as a multiple of the payload.

Bytes, arrays, tables and nested values are sent back. This needs Linux, NumPy and the extra
``bench``. uvicorn uses uvloop if that is installed. mosec refuses bodies above 10 MiB.
"""

import argparse
import os
import pickle
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, contextmanager
from datetime import date, datetime, timedelta
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

import numpy as np
import psutil

from balancer import Cluster
from tests.support.statistics_of_rounds import with_range
from tests.support.web.gateway import gateway
from tests.support.web.servers import other_server
from tests.tools.benchmarks.large_payloads.handlers import State, echo

HERE = "tests.tools.benchmarks.large_payloads"
WORKERS = 2
TURN_BYTES = 50_000_000
TURN_CALLS_MAX = 100
POOL = "ProcessPoolExecutor"
ARRAYS = {
    "tensor": ((3, 224, 224), "float32"),
    "embeddings": ((2000, 768), "float32"),
    "video frame": ((1080, 1920, 3), "uint8"),
    "photo": ((2000, 2000, 3), "uint8"),
}


def descendants():
    return {process.pid for process in psutil.Process().children(recursive=True)}


def processor_s(pids):
    # This is the clock id of clock_getcpuclockid(3), which Python lacks. /proc has only 10 ms.
    return time.process_time() + sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def memory_bytes(pid, field):
    return 1024 * int(Path(f"/proc/{pid}/status").read_text().split(f"{field}:")[1].split()[0])


def take_turn(call, pids, count):
    """Return the time and the processor time of one call, in seconds."""
    used_s, began_at = processor_s(pids), time.perf_counter()
    for _ in range(count):
        call()
    return (time.perf_counter() - began_at) / count, (processor_s(pids) - used_s) / count


def compare(title, contestants, size_bytes, rounds):
    """Print each contestant's times, and how many times as long the first one takes."""
    count = max(1, min(TURN_BYTES // size_bytes, TURN_CALLS_MAX))
    turns = [[take_turn(*one, count) for one in contestants.values()] for _ in range(1 + rounds)]
    del turns[0]  # it warms up
    print(f"{title}, {size_bytes / 1e6:.1f} MB")
    for kind, label in enumerate(("time", "processor time")):
        cells = []
        for place, name in enumerate(contestants):
            ms = 1000 * median(turn[place][kind] for turn in turns)
            ratio = with_range([turn[0][kind] / turn[place][kind] for turn in turns])
            cells.append(f"{name} {ms:.1f} ms" + (f", ratio {ratio}" if place else ""))
        print(f"  {label:16}{'; '.join(cells)}", flush=True)


@contextmanager
def echoing():
    """Yield two functions that make a contestant of a value: for a Cluster, and for the pool."""
    with ProcessPoolExecutor(WORKERS) as pool:
        list(pool.map(time.sleep, [0.1] * WORKERS))
        pool_pids = descendants()
        with Cluster(echo, workers=WORKERS, max_body="100MiB") as cluster:
            pids = descendants() - pool_pids
            yield (
                lambda value: (partial(cluster.call, value), pids),
                lambda value: (lambda: pool.submit(echo, value).result(), pool_pids),
            )


def plain_bytes(rounds):
    with echoing() as (here, in_pool):
        for size_bytes in 100_000, 1_000_000, 80_000_000:
            value = os.urandom(size_bytes)
            contestants = {"here": here(value), POOL: in_pool(value)}
            assert contestants["here"][0]() == value
            compare("bytes", contestants, size_bytes, rounds)


def arrays(rounds):
    with echoing() as (here, in_pool):
        for title, (shape, dtype) in ARRAYS.items():
            array = np.random.default_rng(0).uniform(0, 256, shape).astype(dtype)
            contestants = {"array": here(array), "bytes": here(array.tobytes())}
            assert np.array_equal(contestants["array"][0](), array)
            compare(title, contestants | {POOL: in_pool(array)}, array.nbytes, rounds)


def tables(rounds):
    import pandas  # the other rows do not need it

    numbers = np.random.default_rng(0).random(1_000_000)
    day = datetime(2026, 1, 1)
    records = [
        {"id": number, "name": f"item {number}", "price": number / 7, "at": day + timedelta(number)}
        for number in range(5000)
    ]
    orders = [
        one | {"at": one["at"] if one["id"] % 5 else None, "state": State(one["id"] % 3 + 1)}
        for one in records
    ]
    mixed = pandas.DataFrame(records[:1000]).assign(
        gaps=np.where(numbers[:1000] < 0.05, np.nan, numbers[:1000]),
        kind=pandas.Categorical(["a", "b"] * 500),
    )
    values = {
        "5,000 records with a date": records,
        "the same with None and an enum": orders,
        "one row of 100 floats, ints and bools": pandas.DataFrame(
            [{f"feature {n}": (n / 7, n, n % 2 == 0)[n % 3] for n in range(100)}]
        ),
        "1,000 rows in 30 mixed columns": pandas.concat(map(mixed.add_suffix, "abcde"), axis=1),
        "a column of a million floats": pandas.DataFrame({"price": numbers}),
        "the same in 1,000 columns": pandas.DataFrame(numbers.reshape(1000, 1000)),
    }
    with echoing() as (here, in_pool):
        for title, value in values.items():
            contestants = {"here": here(value), POOL: in_pool(value)}
            assert pandas.DataFrame(contestants["here"][0]()).equals(pandas.DataFrame(value))
            compare(title, contestants, len(pickle.dumps(value)), rounds)


def feature(number):
    """Return a GeoJSON polygon with a date. Every other one has a further property."""
    ring = [[number + step / 7, step / 3] for step in range(200 + number)]
    properties = {"surveyed": date(2026, 5, 1)} | ({"note": "checked"} if number % 2 else {})
    return {"geometry": {"type": "Polygon", "coordinates": [ring]}, "properties": properties}


def nested(rounds):
    value = [feature(number) for number in range(50)]
    for _ in range(9):
        value = {"data": value}
    with echoing() as (here, in_pool):
        contestants = {"here": here(value), POOL: in_pool(value)}
        assert contestants["here"][0]() == value
        title = "50 GeoJSON features with a date, inside 9 dicts"
        compare(title, contestants, len(pickle.dumps(value)), rounds)


def post(port, body):
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("POST", "/inference", body, {"Content-Type": "application/octet-stream"})
        response = connection.getresponse()
        answer = response.read()
    assert response.status == 200, answer
    assert (len(answer) if body[0] else int(answer)) == len(body)


def compare_uploads(name, other, size_bytes, rounds):
    arguments = f"{HERE}.handlers:inference -w {WORKERS} --max-body 100MiB".split()
    with other as theirs, tempfile.TemporaryDirectory() as folder:
        post(theirs.port, b"\0")
        their_pids = descendants()
        with gateway(*arguments, workers=WORKERS, bind=f"ipc://{folder}/front") as ours:
            post(ours.port, b"\0")
            pids = descendants() - their_pids
            before = {pid: memory_bytes(pid, "VmRSS") for pid in sorted(pids)}
            for answer, first in ("small", b"\0"), ("large", b"\1"):
                body = first + os.urandom(size_bytes - 1)
                contestants = {
                    "here": (partial(post, ours.port, body), pids),
                    name: (partial(post, theirs.port, body), their_pids),
                }
                compare(f"upload with a {answer} answer", contestants, size_bytes, rounds)
                growth = [(memory_bytes(pid, "VmHWM") - before[pid]) / size_bytes for pid in before]
                print(f"  {'growth here':16}{', '.join(f'{one:.2f}' for one in growth)}")


def http(rounds):
    compare_uploads("mosec", other_server("mosec", f"{HERE}.handlers", WORKERS), 8_000_000, rounds)
    fastapi = other_server("uvicorn", f"{HERE}.fastapi_app:app", WORKERS)
    compare_uploads("FastAPI", fastapi, 80_000_000, rounds)


if __name__ == "__main__":
    rows = {
        "bytes": plain_bytes,
        "arrays": arrays,
        "tables": tables,
        "nested": nested,
        "http": http,
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=rows, default=rows)
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    for row in options.rows:
        rows[row](options.rounds)
