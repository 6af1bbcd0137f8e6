"""A worker runs the lazy imports of the user's own modules before it is ready."""

import os
import subprocess
import sys
from textwrap import dedent

import pytest

from balancer import Cluster, HandlerError
from tests.support.cluster import run_cluster_command
from tests.support.processes import python_path
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.gateway import gateway

LOADED = """
import sys
def loaded(names): return [name for name in names if name in sys.modules]
"""
PRELOAD = pytest.param(True, marks=pytest.mark.skipif(sys.platform != "linux", reason="Linux only"))


def checked(handler):
    command = run_cluster_command("worker", handler, "--check")
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Return a function that writes the files of a project, which has a folder of libraries."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", python_path(tmp_path / "site-packages", tmp_path))

    def write_files(files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(dedent(text))

    return write_files


@pytest.mark.parametrize("preload", [False, PRELOAD])
def test_own_modules_run_their_lazy_imports_and_libraries_keep_theirs(write, preload):
    write(
        {
            "jobs.py": "lazy import shop.prices, shop.stock\nlazy from plots import bar" + LOADED,
            "shop/prices.py": "lazy from . import taxes",
            "shop/taxes.py": "lazy import jobs, rates",
            "shop/stock.py": "",
            "rates.py": "",
            "site-packages/plots/__init__.py": "lazy from .bars import bar\nlazy import plots.maps",
            "site-packages/plots/bars.py": "lazy import fonts\nbar = 1",
            "site-packages/plots/maps.py": "",
            "site-packages/fonts.py": "",
        }
    )
    wanted = ["shop.prices", "shop.stock", "shop.taxes", "rates", "plots.bars"]
    with Cluster("jobs:loaded", workers=1, preload=preload) as cluster:
        assert cluster.call([*wanted, "plots.maps", "fonts", "asyncio"]) == wanted


def test_an_installed_handler_counts_as_own_code(write):
    write({"site-packages/jobs.py": "lazy import rates" + LOADED, "site-packages/rates.py": ""})
    with Cluster("jobs:loaded", workers=1) as cluster:
        assert cluster.call(["rates"]) == ["rates"]


def test_the_modules_that_setup_imports_count_too(write):
    handler = """
        class Jobs:
            def setup(self): import model
            def __call__(self, names): return loaded(names)
    """
    write({"jobs.py": LOADED + dedent(handler), "model.py": "lazy import rates", "rates.py": ""})
    with Cluster("jobs:Jobs", workers=1) as cluster:
        assert cluster.call(["rates"]) == ["rates"]


@pytest.mark.parametrize("concurrency", [1, 2])
def test_setup_runs_before_the_lazy_imports(write, concurrency):
    jobs = """
        import os, sys
        lazy import model
        class Jobs:
            def setup(self): os.environ["DEVICE"] = "gpu"
            def __call__(self, _): return sys.modules["model"].device
    """
    write({"jobs.py": jobs, "model.py": "import os\ndevice = os.getenv('DEVICE', 'cpu')"})
    with Cluster("jobs:Jobs", workers=1, concurrency=concurrency) as cluster:
        assert cluster.call(0) == "gpu"


def test_a_function_with_the_name_of_its_module_stays_a_function(write):
    write(
        {
            "jobs.py": "lazy import art\ndef run(_): return art.draw()",
            "art/__init__.py": "lazy from .frame import frame\nlazy from .draw import draw",
            "art/frame.py": "from .draw import draw\nframe = 1",
            "art/draw.py": "def draw(): return 'drawn'",
        }
    )
    with Cluster("jobs:run", workers=1) as cluster:
        assert cluster.call(0) == "drawn"


def test_an_application_runs_its_lazy_imports(write, tmp_path):
    app = """
        import sys
        lazy import rates
        def app(environ, start_response):
            start_response("200 OK", [])
            return [str("rates" in sys.modules).encode()]
    """
    write({"shop.py": app, "rates.py": ""})
    with gateway("--app", "shop:app", "--workers", "1", workers=1, cwd=tmp_path) as api:
        assert api.get("/").text == "True"


def test_a_lazy_import_that_fails_raises_only_where_it_is_used(write):
    jobs = """
        lazy import missing, exits, broken.first, starts_cluster
        def draw(is_wanted): return missing.draw() if is_wanted else "skipped"
    """
    write(
        {
            "jobs.py": jobs,
            "exits.py": "raise BaseException('no GPU')",
            "broken/__init__.py": "lazy import broken.second\n1 / 0",
            "starts_cluster.py": """
                import balancer
                balancer.Cluster("json:dumps", workers=1)
                open("started", "w").close()
            """,
        }
    )
    with Cluster("jobs:draw", workers=1) as cluster:
        assert cluster.call(False) == "skipped"
        with pytest.raises(HandlerError, match="No module named 'missing'"):
            cluster.call(True)
    assert not os.path.exists("started")


def test_a_filter_from_the_start_of_python_keeps_its_effect(write):
    site = "import sys\nsys.set_lazy_imports_filter(lambda _, name, __: name != 'rates')"
    jobs = "import sys\nlazy import rates\nsys.exit(f'eager: {\"rates\" in sys.modules}')"
    write({"sitecustomize.py": site, "jobs.py": jobs, "rates.py": ""})
    assert "eager: True" in checked("jobs:run").stderr


def test_a_filter_of_the_handler_does_not_hide_its_lazy_imports(write):
    jobs = "import sys\nsys.set_lazy_imports_filter(lambda *_: True)\nlazy import rates"
    write({"jobs.py": jobs + LOADED, "rates.py": ""})
    with Cluster("jobs:loaded", workers=1) as cluster:
        assert cluster.call(["rates"]) == ["rates"]


@pytest.mark.parametrize("workers", [0, 1])
def test_a_lazily_imported_task_is_served(write, tmp_path, monkeypatch, workers):
    package = f"lazy_shop_{workers}"
    task = "from balancer import task\n@task\ndef halve(width): return width // 2"
    top = "lazy import missing\nlazy from .images import halve"
    write({f"{package}/__init__.py": top, f"{package}/images.py": task})
    monkeypatch.syspath_prepend(tmp_path)
    with Cluster(package, workers=workers) as cluster:
        assert cluster.function("halve")(8) == 4


@pytest.mark.parametrize("preload", [False, PRELOAD])
def test_all_imports_may_be_lazy(write, tmp_path, monkeypatch, preload):
    rates = "with open('log', 'a') as log: log.write('x')"
    write({"jobs.py": "import missing, rates" + LOADED, "rates.py": rates})
    monkeypatch.setenv("PYTHON_LAZY_IMPORTS", "all")
    with Cluster("jobs:loaded", workers=2, preload=preload) as cluster:
        assert cluster.call(["rates"]) == ["rates"]
        wait_until(lambda: all(one["state"] == "idle" for one in cluster.status()["workers"]))
    assert (tmp_path / "log").read_text() == ("x" if preload else "xx")


def test_a_check_imports_as_lazily_as_a_worker(write, monkeypatch):
    write({"jobs.py": "import missing" + LOADED})
    monkeypatch.setenv("PYTHON_LAZY_IMPORTS", "all")
    assert checked("jobs:loaded").returncode == 0
