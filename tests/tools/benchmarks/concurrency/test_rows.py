"""Each row of the benchmark runs at a small size, and counts what has happened."""

import re
import shutil
from collections import Counter
from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.support.load import Result
from tests.tools.benchmarks.concurrency import kills, rates, streams
from tests.tools.benchmarks.concurrency.servers import Setting

SMALL = Setting(workers=1, clients=4, rounds=1, turn_s=1, kills=1, streams=(10,), silence_s=0.1)


@pytest.mark.skipif(shutil.which("wrk") is None, reason="wrk is not installed")
@pytest.mark.parametrize(
    ("row", "count"), [(rates.asgi, 1), (rates.wsgi, 1), (rates.function, 1), (rates.trivial, 2)]
)
def test_a_row_of_rates_has_a_ratio_for_each_cluster(row, count):
    ratios = re.findall(r"ratio (\d+\.\d+)", "\n".join(row(SMALL)))
    assert len(ratios) == count
    assert all(float(ratio) > 0 for ratio in ratios)


def test_the_row_of_kills_shows_no_lost_get_or_call_and_no_repeated_post_or_once():
    head, *lines = kills.kills(replace(SMALL, workers=2))
    columns = re.split(r"\s\s+", head.strip())
    rows = {}
    for name, *cells in (re.split(r"\s\s+", line) for line in lines):
        rows[name] = dict(zip(columns, cells, strict=True))
    assert len(rows) == 6
    for name in ("this project, GET", "this project, call"):
        assert rows[name]["answered"] == rows[name]["sent"] != "0"
    for name in ("this project, POST", "this project, once"):
        assert rows[name]["run twice"] == rows[name]["no response"] == "0"


def test_losses_are_counted_by_how_each_request_ended():
    replies = [Mock(status=status, reason="") for status in (200, 200, 200, 503, 504)]
    results = [Result(number, 0.0, 0.0, reply) for number, reply in enumerate(replies)]
    results.append(Result(5, 0.0, 0.0, error=ConnectionResetError()))
    runs = Counter([0, 1, 1, 3, 3, 3, 8, 8])
    assert kills.counts(results, runs).split() == ["6", "3", "2", "1", "2"]


def test_the_row_of_streams_has_the_memory_of_both_servers():
    lines = [line for line in streams.streams(SMALL) if " kB" in line]
    assert [line.split()[0] for line in lines] == ["uvicorn", "this"]
