"""An install adds one name, ``balancer``; a project's own ``workers`` and ``run_cluster`` win."""

import os
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path
from zipfile import ZipFile

import msgpack
import pytest
import zmq

from tests.support.processes import PROJECT, running
from tests.support.waiting import NEVER_S, PATIENCE_S

pytestmark = pytest.mark.newest_python

HANDLER = """
import workers

def handle(request):
    if workers.current().attempt and request == "not mine":
        raise workers.Decline
    return request
"""
ASK = """
import sys
from balancer.worker import handler
from balancer.worker import project_modules
sys.path.insert(0, "")
project_modules.install()
about = lambda: handler.Current("r1", 1, 0.0)
loaded = handler.load(sys.argv[1])
print(loaded.handle("mine", about))
try:
    loaded.handle("not mine", about)
except handler.Decline:
    print("declined")
"""


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("wheel")
    # Install lines written for version 0.1.0 may set this variable.
    environment = {**os.environ, "HATCH_BUILD_HOOKS_ENABLE": "1"}
    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(directory)]
    subprocess.run(command, cwd=PROJECT, env=environment, check=True, timeout=NEVER_S)
    return next(directory.glob("*.whl"))


@pytest.fixture(scope="module")
def fresh_python(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A new environment with the wheel; it borrows the dependencies from that of the tests."""
    directory = tmp_path_factory.mktemp("environment")
    venv.create(directory, symlinks=True)
    python = directory / "bin" / "python"
    install = [sys.executable, "-m", "pip", "--python", str(python), "install", "-q"]
    options = ["--no-deps", "--no-index", "--no-compile", "--disable-pip-version-check"]
    subprocess.run([*install, *options, str(wheel)], check=True, timeout=NEVER_S)
    site_packages = next(directory.glob("lib/python*/site-packages"))
    # A path in such a file is searched, but the files of that kind in it are not read.
    (site_packages / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    return python


@pytest.fixture(params=["wheel", "editable"])
def python(request: pytest.FixtureRequest) -> Path:
    if request.param == "wheel":
        return request.getfixturevalue("fresh_python")
    return Path(sys.executable)


once = pytest.mark.parametrize("python", ["wheel"], indirect=True)
"""For a test that does not depend on the kind of install."""


def write(project: Path, **sources: str) -> None:
    """Write a module for each keyword; two underscores stand for a slash."""
    for name, source in sources.items():
        path = project / f"{name.replace('__', '/', 1)}.py"
        path.parent.mkdir(exist_ok=True)
        path.write_text(source)


def run(python: Path, project: Path, *arguments: str, **variables: str) -> tuple[int, str]:
    """The exit code, and all that was printed."""
    environment = {k: v for k, v in os.environ.items() if k != "PYTHONPATH"}
    done = subprocess.run(
        [python, *arguments],
        cwd=project,
        env=environment | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=NEVER_S,
    )
    return done.returncode, done.stdout.rstrip("\n")


def command(python: Path) -> str:
    return str(python.with_name("failover-cluster"))


# --- what is in the wheel -------------------------------------------------------------------------


def test_the_wheel_has_one_package_with_its_types_and_licence(wheel: Path) -> None:
    names = ZipFile(wheel).namelist()
    assert {name.split("/")[0] for name in names if ".dist-info/" not in name} == {
        "balancer",
        "_failover_cluster.py",
        "zz_failover_cluster.pth",
        "zz_failover_cluster.start",
    }
    assert "balancer/py.typed" in names
    assert any(name.endswith("/licenses/balancer/LICENSE") for name in names)


# --- a project without such names -----------------------------------------------------------------


def test_the_older_names_go_on_working(python: Path, tmp_path: Path) -> None:
    code = "import balancer, workers, workers.demo; print(workers.Decline is balancer.Decline)"
    assert run(python, tmp_path, "-c", code) == (0, "True")
    assert run(python, tmp_path, "-m", "workers", "workers.demo:echo", "--check")[0] == 0
    code, text = run(python, tmp_path, "-m", "run_cluster", "check", "workers.demo:echo")
    assert (code, text.startswith("workers.demo:echo  ok")) == (0, True), text


@once
def test_a_wheel_adds_one_finder_which_is_asked_last(python: Path, tmp_path: Path) -> None:
    code = "import sys; print(*(one.__module__ for one in sys.meta_path))"
    modules = run(python, tmp_path, "-c", code)[1].split()
    assert (modules.count("_failover_cluster"), modules[-1]) == (1, "_failover_cluster")


def test_a_clone_runs_the_demo_that_it_shows(tmp_path: Path) -> None:
    """The editable install copies the folder ``workers``, but changes happen in the clone."""
    install = "from balancer.worker import project_modules; project_modules.install()"
    code = f"{install}; import workers.demo; print(workers.demo.__file__)"
    assert run(Path(sys.executable), tmp_path, "-c", code) == (0, f"{PROJECT}/workers/demo.py")


# --- a project with such names --------------------------------------------------------------------

FORMS = {
    "package": {"workers____init__": "", "workers__images": HANDLER},
    "folder": {"workers__images": HANDLER},
    "module": {"workers": HANDLER},
}


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("form", FORMS)
def test_the_projects_own_workers_wins(python: Path, tmp_path: Path, form: str) -> None:
    write(tmp_path, **FORMS[form])
    module = "workers" if form == "module" else "workers.images"
    code = f"import {module}, sys; print(sys.modules['{module}'].__file__)"
    assert run(python, tmp_path, "-c", code)[1].startswith(str(tmp_path))
    assert run(python, tmp_path, "-c", ASK, f"{module}:handle") == (0, "mine\ndeclined")
    check = [command(python), "check", f"{module}:handle", "workers.demo:echo"]
    code, text = run(python, tmp_path, *check)
    assert (code, text.count("  ok, ")) == (0, 2), text


@once
def test_the_projects_own_names_in_workers_win(python: Path, tmp_path: Path) -> None:
    own = "def __getattr__(name):\n    if name == 'Decline':\n        return 'their Decline'\n"
    own += "    raise AttributeError(name)\n"
    write(tmp_path, workers____init__=own, workers__current="", workers__demo="echo = print")
    write(
        tmp_path,
        jobs="from workers import Current, Decline, current, demo\n"
        "def handle(_):\n"
        "    return Decline, current.__name__, Current.__name__, demo.echo is print\n",
    )
    expected = "('their Decline', 'workers.current', 'Current', True)"
    assert run(python, tmp_path, "-c", ASK, "jobs:handle") == (0, expected)


def test_the_projects_own_run_cluster_wins(python: Path, tmp_path: Path) -> None:
    write(tmp_path, run_cluster="print('mine')")
    assert run(python, tmp_path, "-m", "run_cluster") == (0, "mine")
    assert run(python, tmp_path, "-c", "import run_cluster") == (0, "mine")
    assert run(python, tmp_path, command(python), "check")[0] == 0


def test_the_projects_own_folder_tests_wins(python: Path, tmp_path: Path) -> None:
    write(tmp_path, tests__helpers="print('mine')")
    assert run(python, tmp_path, "-c", "import tests.helpers") == (0, "mine")


OWN_BALANCER = {
    "package": {"balancer____init__": "images = 1"},
    "folder": {"balancer__images": ""},
    "module": {"balancer": "images = 1"},
    "package that fails": {"balancer____init__": "raise RuntimeError", "balancer__cli": ""},
}


@pytest.mark.gate_takes_every(2)
@pytest.mark.parametrize(
    ("python", "form"),
    [*(("wheel", form) for form in OWN_BALANCER), ("editable", "folder")],
    indirect=["python"],
)
def test_the_projects_own_balancer_is_explained(python: Path, tmp_path: Path, form: str) -> None:
    write(
        tmp_path,
        **OWN_BALANCER[form],
        by_name="from balancer import images",
        by_attribute="import balancer\nbalancer.images",
    )
    usable, *hidden = ["workers.demo:echo", "by_name:f", "by_attribute:f", "balancer:images"]
    # The programs differ in how they find their own package, and check a handler in the same way.
    for program, handlers in (
        ([command(python)], [usable, *hidden]),
        (["-m", "run_cluster"], hidden[:1]),
        ([str(PROJECT / "run_cluster.py")], hidden[:1]),
    ):
        start = [*program, "check", *handlers]
        code, text = run(python, tmp_path, *start, PYTHONPATH=str(tmp_path))
        lines = dict(line.split(maxsplit=1) for line in text.splitlines())
        assert (code, list(lines)) == (2, handlers), text
        assert lines.pop(usable, "ok, ").startswith("ok, ")
        for line in lines.values():
            assert f"so it hides {tmp_path / 'balancer'}" in line
            assert line.endswith("; rename your own module or package 'balancer'")


def test_a_client_hidden_by_a_folder_named_balancer_fails_with_the_fix(
    python: Path, tmp_path: Path
) -> None:
    write(tmp_path, balancer____init__="")
    code, text = run(python, tmp_path, "-m", "balancer.client", "hello")
    assert (code, len(text.splitlines())) == (1, 1), text
    assert "hides the package 'balancer' of failover-cluster: rename that folder" in text


# --- a running cluster ----------------------------------------------------------------------------

CALL = """
import sys
from balancer import Client
from balancer.errors import Unavailable
with Client(sys.argv[1], timeout=300) as client:
    print(client.call("mine"))
    try:
        client.call("not mine")
    except Unavailable as error:
        print(error.reason)
"""


@once
def test_a_cluster_of_a_project_with_such_names_answers(python: Path, tmp_path: Path) -> None:
    write(tmp_path, **FORMS["folder"], run_cluster="", tests__helpers="", call=CALL)
    address, name = f"ipc://{tmp_path}/socket", f"own-workers-{os.getpid()}"
    start = [command(python), "workers.images:handle", "-w1", "--name", name, "--bind", address]
    with running(start, cwd=tmp_path) as cluster:
        assert run(python, tmp_path, "call.py", address) == (0, "mine\nexhausted")
        cluster.terminate()
        assert cluster.wait(PATIENCE_S) == 0


@once
def test_the_command_worker_serves_beside_a_projects_workers(python: Path, tmp_path: Path) -> None:
    """``python -m workers`` cannot, because it would run the project's package."""
    write(tmp_path, **FORMS["package"])
    address = f"ipc://{tmp_path}/socket"
    start = [command(python), "worker", "workers.images:handle", "--bind", address]
    with running(start, cwd=tmp_path) as worker, zmq.Context() as context:
        with context.socket(zmq.REQ) as cluster:
            cluster.linger = 0
            cluster.connect(address)
            cluster.send(msgpack.packb("mine"))
            assert cluster.poll(PATIENCE_S * 1000)
            assert msgpack.unpackb(cluster.recv_multipart()[-1]) == "mine"
        worker.terminate()
        assert worker.wait(PATIENCE_S) == 0


# --- what a handler starts ------------------------------------------------------------------------


@once
def test_a_subprocess_of_a_handler_gets_the_callers_pythonpath(
    python: Path, tmp_path: Path
) -> None:
    show = "import os, subprocess\nsubprocess.run(['sh', '-c', 'echo path: $PYTHONPATH.'])\n"
    write(tmp_path, jobs=f"{show}def handle(request):\n    return request\n")
    check = [command(python), "check", "jobs:handle"]
    assert "| path: .\n" in run(python, tmp_path, *check)[1]
    assert "| path: elsewhere.\n" in run(python, tmp_path, *check, PYTHONPATH="elsewhere")[1]


# --- types ----------------------------------------------------------------------------------------


def test_mypy_sees_the_types_of_the_wheel(fresh_python: Path, tmp_path: Path) -> None:
    write(tmp_path, ask="from balancer import Client, Decline\nnumber: int = Client()\n")
    options = ["--python-executable", str(fresh_python), "--cache-dir", os.devnull]
    _, text = run(Path(sys.executable), tmp_path, "-m", "mypy", *options, "ask.py")
    assert 'expression has type "Client", variable has type "int"' in text
    assert "Found 1 error" in text
