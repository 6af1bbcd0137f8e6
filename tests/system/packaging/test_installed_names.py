"""An install runs no code at Python's start, and a project's own ``workers`` and ``tests`` win."""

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

HANDLER = """
from balancer import Decline, current

def handle(request):
    if current().attempt and request == "not mine":
        raise Decline
    return request
"""


def build(target: str, directory: Path) -> Path:
    command = [sys.executable, "-m", "hatchling", "build", "-t", target, "-d", str(directory)]
    subprocess.run(command, cwd=PROJECT, check=True, timeout=NEVER_S)
    return next(directory.glob("*.whl"))


def install(wheel: Path, directory: Path) -> Path:
    """Install the wheel in a new environment, and return its Python. The environment borrows the
    dependencies from that of the tests."""
    venv.create(directory, symlinks=True)
    python = directory / "bin" / "python"
    pip = [sys.executable, "-m", "pip", "--python", str(python), "install", "-q"]
    options = ["--no-deps", "--no-index", "--no-compile", "--disable-pip-version-check"]
    subprocess.run([*pip, *options, str(wheel)], check=True, timeout=NEVER_S)
    # A path in such a file is searched, but the files of that kind in it are not read.
    (site_packages(python) / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    return python


def site_packages(python: Path) -> Path:
    return next(python.parents[1].glob("lib/python*/site-packages"))


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("wheel", tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def wheel_python(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install(wheel, tmp_path_factory.mktemp("environment"))


@pytest.fixture(scope="module")
def editable_python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    editable = build("wheel:editable", tmp_path_factory.mktemp("editable"))
    return install(editable, tmp_path_factory.mktemp("environment"))


@pytest.fixture(params=["wheel", "editable"])
def python(request: pytest.FixtureRequest) -> Path:
    return request.getfixturevalue(f"{request.param}_python")


once = pytest.mark.parametrize("python", ["wheel"], indirect=True)
"""For a test that does not depend on the kind of install."""


def write(project: Path, sources: dict[str, str]) -> None:
    for name, source in sources.items():
        path = project / name
        path.parent.mkdir(parents=True, exist_ok=True)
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


def ask(address: str, request: str) -> object:
    """Send one request to a worker's socket, and return the reply."""
    with zmq.Context() as context, context.socket(zmq.REQ) as socket:
        socket.linger = 0
        socket.connect(address)
        socket.send(msgpack.packb(request))
        assert socket.poll(PATIENCE_S * 1000)
        return msgpack.unpackb(socket.recv_multipart()[-1])


# --- what an install adds -------------------------------------------------------------------------


def test_the_wheel_has_two_folders_and_no_file_that_python_reads_at_its_start(wheel: Path) -> None:
    names = ZipFile(wheel).namelist()
    top_level = {name.split("/")[0] for name in names if ".dist-info/" not in name}
    assert top_level == {"balancer", "workers"}
    assert [name for name in names if name.endswith((".pth", ".start"))] == []
    assert "balancer/py.typed" in names
    assert any(name.endswith("/licenses/balancer/LICENSE") for name in names)


def test_an_editable_install_adds_only_the_path_of_the_checkout(editable_python: Path) -> None:
    [added] = (
        path
        for path in site_packages(editable_python).iterdir()
        if path.suffix != ".dist-info" and path.name != "dependencies.pth"
    )
    assert (added.suffix, added.read_text().splitlines()) == (".pth", [str(PROJECT)])


# --- a project without such names -----------------------------------------------------------------


def test_the_demo_handlers_are_found(python: Path, tmp_path: Path) -> None:
    for program in ([command(python)], ["-m", "balancer"]):
        code, text = run(python, tmp_path, *program, "check", "workers.demo:echo")
        assert (code, text.startswith("workers.demo:echo  ok")) == (0, True), text


def test_the_plain_worker_answers(python: Path, tmp_path: Path) -> None:
    address = f"ipc://{tmp_path}/socket"
    start = ["env", "PYTHONPATH=", str(python), "-m", "workers.plain_rep", address]
    with running(start, cwd=tmp_path):
        assert ask(address, "hello") == "hi"


# --- a project with such names --------------------------------------------------------------------

FORMS = {
    "package": {"workers/__init__.py": "", "workers/images.py": HANDLER},
    "folder": {"workers/images.py": HANDLER},
    "module": {"workers.py": HANDLER},
    "folder with a demo": {"workers/demo.py": HANDLER},
}


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("form", FORMS)
def test_the_projects_own_workers_wins(python: Path, tmp_path: Path, form: str) -> None:
    write(tmp_path, FORMS[form])
    *_, file = FORMS[form]
    module = file.removesuffix(".py").replace("/", ".")
    show = f"import {module}; print({module}.__file__)"
    assert run(python, tmp_path, "-c", show) == (0, str(tmp_path / file))
    code, text = run(python, tmp_path, command(python), "check", f"{module}:handle")
    assert (code, text.startswith(f"{module}:handle  ok")) == (0, True), text


def test_the_projects_own_run_cluster_wins(python: Path, tmp_path: Path) -> None:
    write(tmp_path, {"run_cluster.py": "print('mine')"})
    assert run(python, tmp_path, "-m", "run_cluster") == (0, "mine")
    assert run(python, tmp_path, command(python), "check")[0] == 0


@pytest.mark.parametrize("is_package", [False, True], ids=["folder", "package"])
def test_the_projects_own_tests_wins(editable_python: Path, tmp_path: Path, is_package) -> None:
    """The project uses the names of the checkout's own folders, such as ``tests/unit``."""
    files = [*PROJECT.glob("tests/*/*.py"), *PROJECT.glob("tests/unit/*/*.py")]
    folders = {".".join(path.parent.relative_to(PROJECT / "tests").parts) for path in files}
    modules = ["tests.helpers", *(f"tests.{folder}.helpers" for folder in folders)]
    write(tmp_path, {f"{name.replace('.', '/')}.py": "print('mine')" for name in modules})
    if is_package:
        write(tmp_path, {"tests/__init__.py": ""})
    code, text = run(editable_python, tmp_path, "-c", f"import {', '.join(modules)}")
    assert (code, text.split()) == (0, ["mine"] * len(modules)), text


OWN_BALANCER = {
    "package": {"balancer/__init__.py": "images = 1"},
    "folder": {"balancer/images.py": ""},
    "module": {"balancer.py": "images = 1"},
    "package that fails": {"balancer/__init__.py": "raise RuntimeError", "balancer/cli.py": ""},
}


@pytest.mark.gate_takes_every(2)
@pytest.mark.parametrize(
    ("python", "form"),
    [*(("wheel", form) for form in OWN_BALANCER), ("editable", "folder")],
    indirect=["python"],
)
def test_the_projects_own_balancer_is_explained(python: Path, tmp_path: Path, form: str) -> None:
    importers = {
        "by_name.py": "from balancer import images",
        "by_attribute.py": "import balancer\nbalancer.images",
    }
    write(tmp_path, OWN_BALANCER[form] | importers)
    usable, *hidden = ["workers.demo:echo", "by_name:f", "by_attribute:f", "balancer:images"]
    # The programs differ in how they find their own package, and check a handler in the same way.
    for program, handlers, variables in (
        (command(python), [usable, *hidden], {}),
        (str(PROJECT / "run_cluster.py"), hidden[:1], {"PYTHONPATH": str(tmp_path)}),
    ):
        code, text = run(python, tmp_path, program, "check", *handlers, **variables)
        lines = dict(line.split(maxsplit=1) for line in text.splitlines())
        assert (code, list(lines)) == (2, handlers), text
        assert lines.pop(usable, "ok, ").startswith("ok, ")
        for line in lines.values():
            assert f"so it hides {tmp_path / 'balancer'}" in line
            assert line.endswith("; rename your own module or package 'balancer'")


# --- a running cluster ----------------------------------------------------------------------------

CALL = """
import logging, sys
logging.disable()  # a slow start of the cluster would give a warning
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
    write(tmp_path, FORMS["folder"] | {"run_cluster.py": "", "tests/a.py": "", "call.py": CALL})
    address, name = f"ipc://{tmp_path}/socket", f"own-workers-{os.getpid()}"
    start = [command(python), "workers.images:handle", "-w1", "--name", name, "--bind", address]
    with running(start, cwd=tmp_path) as cluster:
        assert run(python, tmp_path, "call.py", address) == (0, "mine\nexhausted")
        cluster.terminate()
        assert cluster.wait(PATIENCE_S) == 0


@once
def test_the_command_worker_serves_beside_a_projects_workers(python: Path, tmp_path: Path) -> None:
    write(tmp_path, FORMS["package"])
    address = f"ipc://{tmp_path}/socket"
    start = [command(python), "worker", "workers.images:handle", "--bind", address]
    with running(start, cwd=tmp_path) as worker:
        assert ask(address, "mine") == "mine"
        worker.terminate()
        assert worker.wait(PATIENCE_S) == 0


# --- what a handler starts ------------------------------------------------------------------------


@once
def test_a_subprocess_of_a_handler_gets_the_callers_pythonpath(
    python: Path, tmp_path: Path
) -> None:
    show = "import os, subprocess\nsubprocess.run(['sh', '-c', 'echo path: $PYTHONPATH.'])\n"
    write(tmp_path, {"jobs.py": f"{show}def handle(request):\n    return request\n"})
    check = [command(python), "check", "jobs:handle"]
    assert "| path: .\n" in run(python, tmp_path, *check)[1]
    assert "| path: elsewhere.\n" in run(python, tmp_path, *check, PYTHONPATH="elsewhere")[1]


# --- types ----------------------------------------------------------------------------------------


def test_mypy_sees_the_types_of_the_wheel(wheel_python: Path, tmp_path: Path) -> None:
    write(tmp_path, {"ask.py": "from balancer import Client, Decline\nnumber: int = Client()\n"})
    options = ["--python-executable", str(wheel_python), "--cache-dir", os.devnull]
    _, text = run(Path(sys.executable), tmp_path, "-m", "mypy", *options, "ask.py")
    assert 'expression has type "Client", variable has type "int"' in text
    assert "Found 1 error" in text
