"""A worker imports pydantic at its start only if it must not do so inside a request."""

import pytest

from tests.support.clients import plain_client
from tests.support.cluster import LaunchedCluster
from tests.support.waiting import NEVER_S

JOBS = """
import datetime, sys
from balancer import task
def plain(x: int): return "pydantic" in sys.modules
def dated(x: int | datetime.date): return "pydantic" in sys.modules
@task(try_timeout=20)
def limited(x: int): return "pydantic" in sys.modules
"""


@pytest.mark.parametrize(
    ("name", "options", "is_imported"),
    [
        ("plain", (), False),
        ("plain", ("--try-timeout", "1s"), True),
        ("limited", (), True),
        ("dated", (), True),
    ],
)
def test_a_short_limit_or_a_converted_type_imports_it(tmp_path, name, options, is_imported):
    (tmp_path / "jobs.py").write_text(JOBS)
    limits = dict.fromkeys(("timeout_ms", "try_timeout_ms"), int(NEVER_S * 1000))
    with (
        LaunchedCluster(f"jobs:{name}", "-w", "1", *options, cwd=tmp_path) as cluster,
        plain_client(cluster.address) as client,
    ):
        assert client.ask(1, **limits)["body"] is is_imported  # a value that needs no conversion
