"""Which imports rule out the template, and how the user learns of that."""

import subprocess
import sys

import pytest

from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.preload.running import check, preloaded, write_handler

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

THREAD, NATIVE_THREAD = "has started the thread", "a native thread pool runs"
SOCKET, PID, TEMPORARY = "holds a socket", "reads its pid", "keeps a temporary file"
FINALIZER, TIMER = "an object with a finalizer", "has set a timer"
PROCESS, GENERATOR = "has started a process", "keeps a random generator"
HAZARDS = {
    "CUDA": (
        "CUDA is initialised",
        """
        import sys, types
        sys.modules["torch.cuda"] = types.SimpleNamespace(is_initialized=lambda: True)""",
    ),
    "pthread": (
        NATIVE_THREAD,
        """
        import ctypes
        libc = ctypes.CDLL(None)
        libc.pthread_create(ctypes.byref(ctypes.c_ulong()), None, libc.pause, None)""",
    ),
    "threads of a library": (
        "zmq); limit the library",
        "import zmq; context = zmq.Context(); s = context.socket(zmq.PAIR); time.sleep(0.1)",
    ),
    "_thread": (NATIVE_THREAD, "import _thread; _thread.start_new_thread(time.sleep, (600,))"),
    "thread pool": (
        THREAD,
        """
        from concurrent.futures import ThreadPoolExecutor
        pool = ThreadPoolExecutor(1)
        pool.submit(int).result()""",
    ),
    "sleeping thread": (
        THREAD,
        "import threading; threading.Thread(target=time.sleep, args=[600], daemon=True).start()",
    ),
    "timer that starts itself": (
        THREAD,
        """
        import threading
        def refresh():
            timer = threading.Timer(0.2, refresh)
            timer.daemon = True
            timer.start()
        refresh()""",
    ),
    "QueueListener": (
        THREAD,
        """
        import logging.handlers, queue
        logging.handlers.QueueListener(queue.SimpleQueue()).start()""",
    ),
    "process": (PROCESS, "import subprocess; p = subprocess.Popen(['sleep', '9'])"),
    "pool of spawned processes": (
        THREAD,
        "import multiprocessing as m; pool = m.get_context('spawn').Pool(1)",
    ),
    "spawned process": (
        PROCESS,
        """
        import multiprocessing as m
        m.get_context("spawn").Process(target=time.sleep, args=[600], daemon=True).start()""",
    ),
    "forkserver": (PROCESS, "from multiprocessing import forkserver; forkserver.ensure_running()"),
    "shared memory that is closed": (
        PROCESS,
        "from multiprocessing.shared_memory import SharedMemory as S; S(None, True, 1).close()",
    ),
    "Queue": ("a pipe", "import multiprocessing as m; queue = m.get_context('spawn').Queue()"),
    "Value": ("for writing", "import multiprocessing as m; n = m.get_context('spawn').Value('i')"),
    "mkstemp": (TEMPORARY, "import tempfile; os.close(tempfile.mkstemp(dir='.')[0])"),
    "temporary name": (TEMPORARY, "import tempfile; scratch = tempfile.mktemp()"),
    "event loop": ("holds an event loop", "import asyncio; loop = asyncio.new_event_loop()"),
    "bound datagram socket": (
        f"{SOCKET} (on 127.0.0.1:",
        "import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(('127.0.0.1', 0))",
    ),
    "listener": (SOCKET, "import socket; s = socket.create_server(('127.0.0.1', 0))"),
    "connection": (
        f"{SOCKET} (to 127.0.0.1:",
        """
        import socket
        with socket.create_server(("127.0.0.1", 0)) as server:
            db = socket.create_connection(server.getsockname())
            accepted = server.accept()""",
    ),
    "socket of native code": (SOCKET, "import socket; socket.socket().detach()"),
    "named pipe": (
        "not a regular file",
        "os.mkfifo('fifo'); os.open('fifo', os.O_RDWR | os.O_APPEND)",
    ),
    "redirected output": ("has redirected", "out = open('out', 'a'); os.dup2(out.fileno(), 1)"),
    "database": (
        "data.db for writing",
        "import sqlite3; db = sqlite3.connect('data.db'); db.execute('pragma user_version')",
    ),
    "file without a name": ("for writing", "import tempfile; f = tempfile.TemporaryFile('a+')"),
    "flock": ("has locked", "import fcntl; f = open('lock', 'a'); fcntl.flock(f, fcntl.LOCK_SH)"),
    "lockf": ("has locked", "import fcntl; f = open('lock', 'a'); fcntl.lockf(f, fcntl.LOCK_EX)"),
    "mapped file": (
        "has memory-mapped",
        """
        import ctypes, mmap
        memory = ctypes.CDLL(None).memfd_create(b"counters", 0)
        os.ftruncate(memory, 1)
        ctypes.CDLL(None).mmap(None, 1, mmap.PROT_WRITE, mmap.MAP_SHARED, memory, ctypes.c_long())
        os.close(memory)""",
    ),
    "file that is named like a lock of musl": (
        "for writing",
        """
        import mmap
        with open(path := f"/dev/shm/tmp-{time.time_ns()}", "x+b") as file:
            os.unlink(path)
            file.truncate(1)
            counters = mmap.mmap(file.fileno(), 1)""",
    ),
    "alarm": (TIMER, "import signal; signal.alarm(600)"),
    "setitimer": (TIMER, "import signal; signal.setitimer(signal.ITIMER_PROF, 600, 600)"),
    "timer_create": (
        TIMER,
        "import ctypes as c; c.CDLL(None).timer_create(1, None, c.byref(c.c_void_p()))",
    ),
    "WORKER_NUMBER": ("reads WORKER_NUMBER", "number = os.environ['WORKER_NUMBER']"),
    "WORKER_NUMBER by get": ("reads WORKER_NUMBER", "number = os.environ.get('WORKER_NUMBER')"),
    "pid": (f"{PID} (model, line 4)", "name = f'input-{os.getpid()}'"),
    "pid by name": (PID, "from os import getpid; name = str(getpid())"),
    "pid of multiprocessing": (PID, "import multiprocessing as m; name = m.current_process().pid"),
    "pid of psutil": (PID, "import psutil; process = psutil.Process()"),
    "native id": (PID, "import threading; name = threading.get_native_id()"),
    "mkdtemp": (f"{TEMPORARY} or directory (model,", "import tempfile; tempfile.mkdtemp(dir='.')"),
    "TemporaryDirectory": (TEMPORARY, "import tempfile; d = tempfile.TemporaryDirectory(dir='.')"),
    "closed temporary file": (
        TEMPORARY,
        "import tempfile; tempfile.NamedTemporaryFile(dir='.', delete=False).close()",
    ),
    "atexit": ("an exit function (model,", "import atexit; atexit.register(print)"),
    "finalize": (FINALIZER, "import weakref; weakref.finalize(os, print)"),
    "Finalize": (FINALIZER, "import multiprocessing.util as u; u.Finalize(os, print, (), {}, 1)"),
    "frozen __del__": (
        f"{FINALIZER} (model.Rows.__del__)",
        """
        import gc
        class Rows:
            def __del__(self): pass
        rows = Rows()
        gc.freeze()""",
    ),
    "Random": (f"{GENERATOR} (model.dice)", "import random; dice = random.Random()"),
    "generator inside other objects": (
        f"{GENERATOR} (a numpy.Generator)",
        "import numpy; tools = {'noise': [lambda rng=numpy.random.default_rng(): rng.random()]}",
    ),
    "method of a generator": (GENERATOR, "import numpy; draw = numpy.random.RandomState().rand"),
    "generator of PyTorch": (
        f"{GENERATOR} (model.noise)",
        """
        import sys, types
        sys.modules["torch"] = types.SimpleNamespace(Generator=type("Generator", (), {}))
        noise = sys.modules["torch"].Generator()""",
    ),
    "Executor": ("balancer.executor", "import balancer; executor = balancer.Executor(1)"),
    "open call": (
        "your code's Client has an open call",
        "import balancer; future = balancer.Client('ipc://nobody').submit(1, timeout=600)",
    ),
    "ZeroMQ context beside a client": (
        "; move that code into",
        "import balancer, zmq; both = balancer.AsyncClient('ipc://nobody'), zmq.Context()",
    ),
}
HARMLESS = {
    "standard library": """
        import asyncio, logging, multiprocessing.pool, subprocess, tempfile, threading, uuid
        logging.warning(uuid.uuid4())
        asyncio.run(asyncio.to_thread(int))
        subprocess.run("true")
        tempfile.TemporaryDirectory().cleanup()
        tempfile.NamedTemporaryFile().close()
        threading.Thread(target=int).start()
        null, log = open(os.devnull, "w"), open("log", "a")""",
    "exit function that is taken back": """
        import atexit
        atexit.unregister(atexit.register(print))""",
    "thread that native code has started and ended": """
        import _thread, threading
        _thread.start_new_thread(threading.current_thread, ())
        time.sleep(0.1)""",
    "generators that are global, dropped or the system's": """
        import random, secrets, numpy
        from random import choice
        from numpy.random import rand
        weights, system = numpy.random.default_rng().random(3), random.SystemRandom()""",
    "generator that a model was fitted with": """
        import random, sys, types
        sys.modules["sklearn.base"] = base = types.ModuleType("sklearn.base")
        base.BaseEstimator = type("BaseEstimator", (), {})
        model = base.BaseEstimator()
        model._rng = random.Random()""",
    "this package": "from balancer import Client, Cluster, Executor",
    "NumPy and joblib": """
        import joblib, numpy
        joblib.Parallel(2, prefer="threads")(joblib.delayed(numpy.ones)(n) for n in range(4))""",
    "Django": """
        from django.conf import settings
        from django.core.wsgi import get_wsgi_application
        settings.configure(INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"])
        app = get_wsgi_application()""",
    "FastAPI": "import fastapi; app = fastapi.FastAPI(); app.openapi()",
}


@pytest.mark.parametrize("kind", HAZARDS)
def test_check_names_the_hazard_and_the_fix(tmp_path, kind):
    cause, top = HAZARDS[kind]
    write_handler(tmp_path, top)
    why = check(tmp_path, "model:Jobs", "--preload").partition("cannot be preloaded")[2]
    assert cause in why
    assert "setup()" in why


@pytest.mark.parametrize("kind", HARMLESS)
def test_what_is_known_to_be_harmless_can_be_preloaded(tmp_path, kind):
    write_handler(tmp_path, HARMLESS[kind])
    assert "; can be preloaded" in check(tmp_path, "model:Jobs", "--preload")


def test_the_monitor_of_tqdm_is_harmless_and_is_named(tmp_path):
    write_handler(tmp_path, "import tqdm; bar = tqdm.tqdm(total=1)")
    said = check(tmp_path, "model:Jobs", "--preload")
    assert "; can be preloaded; forked workers do not inherit 1 thread" in said


@pytest.mark.parametrize("kind", ["timer that starts itself", "pid", "WORKER_NUMBER", "Executor"])
def test_the_log_names_the_hazard_and_the_workers_load_by_themselves(tmp_path, kind):
    cause, top = HAZARDS[kind]
    with preloaded(tmp_path, top=top) as cluster:
        assert all(pid == origin for pid, origin in cluster.in_every_worker("LOADED_IN").items())
        assert cause in cluster.wait_for_log("template is not used")


def test_workers_draw_different_numbers_from_a_generator_of_the_instance(tmp_path):
    (tmp_path / "codes.py").write_text(
        "import model, random\n"
        "class Jobs(model.Jobs):\n"
        "    def __init__(self): self.dice = random.Random()\n"
        "    def setup(self): self.first = self.dice.random()\n"
    )
    with preloaded(tmp_path, arguments=["codes:Jobs", "--preload"]) as cluster:
        assert len({*cluster.in_every_worker("self.first").values()}) == 2
        assert GENERATOR in cluster.wait_for_log("template is not used")


def test_a_worker_that_ends_removes_no_folder_that_others_need(tmp_path):
    top = """
        import atexit, tempfile
        folder = tempfile.mkdtemp(dir=".")
        atexit.register(os.rmdir, folder)"""
    with preloaded(tmp_path, top=top) as cluster:
        cluster.wait_for_workers(2)
        stopped = cluster.kill("Jobs-1", 15)
        wait_until(lambda: stopped not in cluster.processes())
        assert all(cluster.in_every_worker("os.path.isdir(folder)").values())


def test_the_program_of_a_cluster_sees_the_warning_without_setting_up_logging(tmp_path):
    write_handler(tmp_path, HAZARDS["pid"][1])
    program = "import balancer; balancer.Cluster('model:Jobs', workers=1, preload=True).close()"
    ended = subprocess.run(
        [sys.executable, "-c", program],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
        check=True,
    )
    [warning] = ended.stderr.splitlines()
    assert all(part in warning for part in ("template is not used", PID, "that code into setup()"))


def test_workers_with_different_environments_load_by_themselves(tmp_path):
    tables = "".join(f"[[pool.worker]]\nenv = {{ DEVICE = {n} }}\n" for n in (0, 1))
    (tmp_path / "c.toml").write_text(f'[[pool]]\nhandler = "model:Jobs"\n{tables}')
    arguments = ["--config", "c.toml", "--preload"]
    with preloaded(tmp_path, top="DEVICE = os.environ['DEVICE']", arguments=arguments) as cluster:
        assert sorted(cluster.in_every_worker("DEVICE").values()) == ["0", "1"]
        assert cluster.log().count("different environment variables") == 1
    assert "different environment variables" in check(tmp_path, *arguments)


def test_check_fails_for_broken_code_that_reads_the_number_of_its_worker(tmp_path):
    write_handler(tmp_path, "os.environ['WORKER_NUMBER']; import missing_module")
    with pytest.raises(subprocess.CalledProcessError):
        check(tmp_path, "model:Jobs", "--preload")
