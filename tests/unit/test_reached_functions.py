"""The check that each function is reached by a test, on a small project of its own."""

import signal
import subprocess
import sys
import tomllib
import venv

import pytest

from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

OTHER_STEPS = "tests/tools/reached/other_steps.toml"
SHOP = """\
class Shop:
    @property
    def price(self):
        def net():
            return 1
        return net()

    @price.setter
    def price(self, value):
        print(value)

    def abstract(self):
        "It has no body."
"""
RECORDS = [
    "balancer.shop:Shop.price:2",
    "balancer.shop:Shop.price.net:4",
    "balancer.shop:Shop.price:8",
]


@pytest.fixture
def project(tmp_path):
    (tmp_path / "balancer").mkdir()
    (tmp_path / "balancer/__init__.py").touch()
    (tmp_path / "balancer/shop.py").write_text(SHOP)
    (tmp_path / OTHER_STEPS).parent.mkdir(parents=True)
    (tmp_path / OTHER_STEPS).touch()
    (tmp_path / "log").write_text("\n".join(RECORDS))
    return tmp_path


def run_tool(project, action, *arguments, python=sys.executable):
    command = [python, "-m", "tests.tools.reached", "--project", project, action, project / "log"]
    options = {"capture_output": True, "text": True, "timeout": PATIENCE_S}
    return subprocess.run([*command, *arguments], cwd=PROJECT, **options)


def problems(project):
    """Return the names that the comparison complains of. It must fail exactly if there are any."""
    done = run_tool(project, "compare")
    names = [line.strip() for line in done.stdout.splitlines() if line.startswith(" ")]
    assert (done.returncode, done.stderr) == (int(bool(names)), "")
    return names


@pytest.mark.slow
def test_a_planted_function_fails_the_comparison_until_it_is_listed(project):
    assert problems(project) == []
    (project / "balancer/shop.py").write_text(f"{SHOP}\ndef planted():\n    return 1\n")
    assert problems(project) == ["balancer.shop:planted"]
    (project / OTHER_STEPS).write_text('chaos = ["balancer.shop:planted"]')
    assert problems(project) == []


def test_a_reached_getter_does_not_hide_its_unreached_setter(project):
    (project / "log").write_text("\n".join(RECORDS[:2]))
    assert problems(project) == ["balancer.shop:Shop.price#2"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Shop.price.net", "gone"])
def test_a_listed_function_must_be_neither_reached_nor_gone(project, name):
    (project / OTHER_STEPS).write_text(f'chaos = ["balancer.shop:{name}"]')
    assert problems(project) == [f"balancer.shop:{name}"]


def test_each_listed_step_exists():
    steps = tomllib.loads((PROJECT / OTHER_STEPS).read_text()).keys() - {"never_called"}
    script = (PROJECT / ".ci/run").read_text()
    assert [step for step in steps if f"\n{step}() {{" not in script] == []


KILLED = """
import os, resource, sys
sys.path.insert(0, sys.argv[1])
from balancer.shop import Shop

resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
if os.getuid() == 0:
    os.setuid(54322)
Shop().price = Shop().price
os.kill(os.getpid(), 9)
"""


def test_a_killed_process_without_variables_privileges_or_descriptors_is_recorded(project):
    venv.create(project / "venv", symlinks=True)
    python = project / "venv/bin/python"
    (project / "log").write_text("an earlier record\n")
    command = ["env", "-i", python, "-c", KILLED, project.resolve()]
    done = run_tool(project, "record", *command, python=python)
    assert (done.returncode, done.stderr) == (256 - signal.SIGKILL, "")
    assert {"an earlier record", *RECORDS} <= {*(project / "log").read_text().splitlines()}
    assert list(project.glob("venv/**/*.pth")) == []
