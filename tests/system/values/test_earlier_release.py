"""The plain form is that of 0.57.0, and peers of that release do not misread a value.

These tests need the repository's history.
"""

import os
import pickle
import subprocess
import sys
from contextlib import suppress
from datetime import date
from random import Random

import pandas
import pytest

from balancer import Client, Cluster, ClusterError
from tests.faults.fuzz.guided.drawn_values import exact, maker
from tests.faults.fuzz.guided.fuzz_tables import table_of
from tests.faults.fuzz.guided.inputs import Choices
from tests.support.processes import PROJECT, running
from tests.support.values.plain_forms import plain_form
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.exhaustive

RELEASE = "d2c1b9b3"
PLAIN_FORMS = """
import pickle, sys
from balancer.values.payloads import pack_value
from balancer.values.plain_tables import read_plain
from balancer.wire.payloads.typed_payload import split

def plain(value):
    types, packed = split(pack_value(value))
    return read_plain(types or b"\\xc0", memoryview(packed), None)

pickle.dump([*map(plain, pickle.load(sys.stdin.buffer))], sys.stdout.buffer)
"""
CALL = """
import datetime, sys
from balancer import Client
client = Client(sys.argv[1])
print(*[client.send(one).status for one in (1, datetime.date.min, "date", (1, 2))])
"""


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    """Return the options for a process that imports the earlier release."""
    folder = tmp_path_factory.mktemp("release")
    archive = subprocess.check_output(["git", "archive", RELEASE, "balancer"], cwd=PROJECT)
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    (folder / "jobs.py").write_text("def show(value): return repr(value)")
    return {"cwd": folder, "env": os.environ | {"PYTHONPATH": f"{folder}:{PROJECT}"}}


def earlier_plain_forms(values, release):
    command = [sys.executable, "-c", PLAIN_FORMS]
    return pickle.loads(subprocess.check_output(command, input=pickle.dumps(values), **release))  # noqa: S301


def test_the_plain_form_of_a_value_is_the_same(release):
    inputs = [Random(seed).randbytes(200) for seed in range(2000)]
    values = [maker(Choices(one), may_be_large=at < 200)() for at, one in enumerate(inputs)]
    for value, earlier in zip(values, earlier_plain_forms(values, release), strict=True):
        # The order of a set that cannot be sorted differs between processes.
        arrange = sorted if "set'>" in repr(exact(value)) else str
        assert arrange(repr(plain_form(value))) == arrange(repr(earlier)), value


def documented(form):
    """Keep those keys of a table's plain form that the manual names."""
    kept = {key: form[key] for key in form.keys() & {"name", "dtype", "values", "range"}}
    if kept.get("dtype") == "mixed":  # this stood for labels with periods or intervals among them
        kept["dtype"] = "object"
    kept |= {key: documented(form[key]) for key in form.keys() & {"index", "header"}}
    return kept | {
        key: [*map(documented, form[key])] for key in form.keys() & {"columns", "levels"}
    }


def test_the_plain_form_of_a_table_is_the_same(release):
    tables: list[pandas.DataFrame] = []
    for seed in range(2000):
        with suppress(TypeError, ValueError):  # pandas has no such table
            tables.append(table_of(Random(seed).randbytes(200)))
    assert len(tables) > 1500
    for table, earlier in zip(tables, earlier_plain_forms(tables, release), strict=True):
        assert plain_form(table) == documented(earlier), table


def answer(request):
    return date.min if request == "date" else request


def test_an_earlier_client_gets_errors_for_values_with_types(release):
    with Cluster(answer, workers=1) as cluster:
        printed = subprocess.check_output([sys.executable, "-c", CALL, cluster.address], **release)
    assert printed.split() == [b"200", b"400", b"502", b"200"]


def test_an_earlier_cluster_refuses_this_client(release, tmp_path):
    address = f"ipc://{tmp_path}/clients"
    command = [sys.executable, "-m", "balancer", "jobs:show", "-w", "1", "--bind", address]
    command += "--name", f"earlier-{os.getpid()}"
    with running(command, **release), Client(address) as client:
        reply = client.send(1, timeout=PATIENCE_S)
    assert reply.status == 400
    assert "the protocol version 'v' must be 1" in reply.error


def test_an_earlier_worker_refuses_a_value_that_has_lost_its_types(release, tmp_path):
    address = f"ipc://{tmp_path}/worker"
    command = [sys.executable, "-m", "balancer.worker", "jobs:show", "--bind", address]
    pool = {"name": "earlier", "endpoints": [address], "probe": True}
    with running(command, **release), Cluster(pool, timeout=PATIENCE_S) as cluster:
        assert cluster.call(1) == "1"
        with pytest.raises(ClusterError, match="'types'"):
            cluster.call(date.min)
