"""A worker differs from a plain Python only as the manual's table says."""

import re
import sys
from fnmatch import fnmatchcase

import pytest

from tests.support.processes import PROJECT
from tests.system.bad_code.kinds_of_workers import IN_CLUSTER, OF_APP, OF_EXECUTOR, results_in

pytestmark = pytest.mark.skipif(
    sys.platform != "linux", reason="the table names the signals of Linux"
)

MODULE = "tests.system.bad_code.surroundings"
KEPT = {"SIGSEGV", "SIGBUS", "SIGFPE", "SIGILL", "forked child"}
"""What must not differ, although the table names the signals."""


def named_in_the_table(is_executor):
    page = (PROJECT / "balancer/docs/reference/workers.md").read_text(encoding="utf-8")
    table = page.split("## Differences from a plain Python")[1].split("\n## ")[0]
    rows = [line.strip("| ").split(" | ") for line in table.splitlines() if line.startswith("| `")]
    names = [row[0] for row in rows if not (is_executor and row[-1] == "no")]
    return [*re.findall("`(.+?)`", " ".join(names)), "faulthandler"]


@pytest.mark.parametrize(
    "kind", [*IN_CLUSTER, *OF_APP, "remote", "remote without a key", "dask", *OF_EXECUTOR]
)
def test_only_what_the_table_names_differs(kind, tmp_path):
    [plain], [worker] = (results_in(one, MODULE, tmp_path) for one in ("no worker", kind))
    differing = {name for name in plain | worker if plain.get(name) != worker.get(name)}
    if kind == "dask":  # it has the variables of its Dask worker, but none of ours
        differing = {name for name in differing if name[0] != "$" or "CLUSTER" in name}
    assert not differing & KEPT
    patterns = named_in_the_table(kind in OF_EXECUTOR)
    unnamed = {
        name: (plain.get(name), worker.get(name))
        for name in differing
        if not any(fnmatchcase(name.removeprefix("$"), pattern) for pattern in patterns)
    }
    assert not unnamed
