"""Type checkers accept the manual's client programs: mypy, and pyright if it is on the PATH."""

import ast
import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.support.manual.pages import PAGES
from tests.support.processes import PROJECT

CHECKERS = [pytest.param([sys.executable, "-m", "mypy"], id="mypy")]
if shutil.which("pyright"):
    PYRIGHT = ["pyright", "--pythonpath", sys.executable]
    CHECKERS.append(pytest.param(PYRIGHT, id="pyright", marks=pytest.mark.real_programs))

# Some programs import a package that the tests do not install, or another file of their page.
SETTINGS = """\
[tool.mypy]
cache_dir = "/dev/null"
check_untyped_defs = true
follow_imports = "silent"
ignore_missing_imports = true

# No program imports these packages itself, and they take long to read.
[[tool.mypy.overrides]]
module = ["click.*", "dask.*", "jinja2.*", "opentelemetry.*", "rich.*", "tornado.*"]
follow_imports = "skip"

[tool.pyright]
reportMissingImports = false
"""
# This fails too if a checker does not find the package, and so takes everything for Any.
WITH_CLUSTER = """\
from typing import assert_type
from balancer import Cluster

with Cluster("math:sqrt") as cluster:
    assert_type(cluster, Cluster)
    assert_type(cluster.name, str)
"""
# Each checker reports a comment that ignores an error which it has not found.
WITH_FUNCTION = """\
# mypy: warn-unused-ignores
# pyright: reportUnnecessaryTypeIgnoreComment=true
from collections.abc import Iterator
from typing import assert_type
from balancer import AsyncClient, Client

def embed(texts: list[str], normalize: bool = True) -> list[float]: return []
async def fetch(url: str) -> bytes: return b""
def count(end: int) -> Iterator[int]: yield end

async def main(client: Client, other: AsyncClient) -> None:
    assert_type(client.function(embed, timeout=5)(["a"], normalize=False), list[float])
    assert_type(client.function(fetch).submit("a").result(), bytes)
    assert_type(await other.function(count)(1), list[int])
    client.function(embed)(["a"], normalise=False)  # type: ignore
    await other.function(embed)(5)  # type: ignore
"""
WITH_OPTIONS = """\
# mypy: warn-unused-ignores
# pyright: reportUnnecessaryTypeIgnoreComment=true
from pathlib import Path
from typing import Any, assert_type
from balancer import Cluster, RemoteFunction, Reply, Try

def f(number: int) -> int: return number

def main(options: dict[str, Any], text: str) -> None:
    Cluster(f, **options)
    Cluster(f, workers="0..4", try_timeout=2, memory_limit=1e9, preload=1, on_empty=text)
    cluster = Cluster(f, workers=4, try_timeout="2s", key=Path("key"), token=None, reload=True)
    Cluster(f, try_timout=2)  # type: ignore
    Cluster(f, workers=[4])  # type: ignore
    remote: RemoteFunction[[int], int] = cluster.function(f)
    assert_type(cluster.send(1), Reply)
    assert_type(cluster.send(1).tried[0], Try)
"""


def clusters_in_sentences():
    """Return a program with each ``Cluster(…)`` that stands in the text of a page."""
    calls = [one for page in PAGES for one in re.findall(r"`(Cluster\([^`*…]*\))`", page.text)]
    calls = [one for one in calls if "..." not in one]
    assert calls
    names = {one.id for one in ast.walk(ast.parse("\n".join(calls))) if isinstance(one, ast.Name)}
    functions = [f"def {name}(request: int) -> int: return 1" for name in names - {"Cluster"}]
    return "\n".join(["from balancer import Cluster", *functions, *calls])


@pytest.mark.parametrize("checker", CHECKERS)
def test_the_client_programs_have_no_type_errors(checker, tmp_path):
    programs = {
        f"{page.path.stem.replace('-', '_')}_{place}_{number}.py": block.text
        for place, page in enumerate(PAGES)
        for number, block in enumerate(page.blocks)
        if block.language == "python" and re.search(r"(Client|Cluster|Executor)\(", block.text)
    }
    assert programs
    programs |= {"function.py": WITH_FUNCTION, "options.py": WITH_OPTIONS}
    programs["sentences.py"] = clusters_in_sentences()
    for name, text in {**programs, "typed.py": WITH_CLUSTER, "pyproject.toml": SETTINGS}.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    environment = os.environ | {"PYTHONPATH": str(PROJECT)}
    environment["PYRIGHT_PYTHON_IGNORE_WARNINGS"] = "1"  # or it asks online for a newer version
    command = [*checker, "."]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
