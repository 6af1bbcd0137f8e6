"""A script with a ``Cluster`` can be interrupted, debugged and profiled."""

import subprocess
import sys

import pytest

from tests.support.waiting import PATIENCE_S

HALF = """
from balancer import Cluster
def half(number):
    return number // 2
if __name__ == "__main__":
    with Cluster(half, workers=1) as cluster:
        print("result", cluster.call(42))
    with Cluster(half, workers=0) as cluster:
        cluster.send("text")
"""
DOCTESTS = """
import doctest
from balancer import Cluster
def ask(function):
    with Cluster(function, workers=0) as cluster:
        return cluster.call(6)
def half(number):
    '>>> with Cluster(half, workers=0) as cluster: cluster.call(6)\\n3'
    return number // 2
def third(number):
    '>>> ask(third)\\n2'
    return number // 3
def twice(number):
    '>>> with Cluster(twice, workers=0) as cluster: cluster.call(6)\\n12'
    return number * 2
if __name__ == "__main__":
    print(*doctest.testmod(), "then", ask(half))
"""
INTERRUPTED = """
import asyncio, pdb, signal
from balancer import Cluster
def plain(request):
    signal.raise_signal(signal.SIGINT)
async def waiting(request):
    asyncio.get_running_loop().call_soon(plain, request)
    await asyncio.Event().wait()
def streamed(request):
    yield 1
    plain(request)
class Batch:
    def batch(self, requests):
        plain(requests)
def debugged(request):
    pdb.set_trace()
    return 1
signal.signal(signal.SIGINT, signal.default_int_handler)
for handler in plain, waiting, streamed, Batch, debugged:
    try:
        with Cluster(handler, workers=0) as cluster:
            list(cluster.stream(1)) if handler is streamed else cluster.send(1)
    except BaseException as error:
        print("caught", type(error).__name__)
"""
FACTORY = """
import socket
from http.client import HTTPConnection
from balancer import Cluster
def create_app():
    def app(environ, start_response):
        start_response("200 OK", [])
        return [b"home page"]
    return app
if __name__ == "__main__":
    with Cluster(create_app, workers=0) as cluster:
        cluster.send(None)
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with Cluster(app="01_my-jobs:create_app", workers=1, http=address):
        connection = HTTPConnection(address)
        connection.request("GET", "/")
        print(connection.getresponse().read())
"""


def run(folder, source, *options, typed=""):
    (folder / "01_my-jobs.py").write_text(source)
    command = [sys.executable, *options, "01_my-jobs.py"]
    done = subprocess.run(
        command, cwd=folder, input=typed, capture_output=True, text=True, timeout=PATIENCE_S
    )
    return done.stdout + done.stderr


@pytest.mark.parametrize("options", ["", "-m cProfile -o profile", "-m pdb"])
def test_a_scripts_function_is_served_and_its_traceback_has_lines(tmp_path, options):
    printed = run(tmp_path, HALF, *options.split(), typed="continue\n")
    assert "result 21" in printed
    assert "line 4, in half" in printed


def test_each_doctest_of_a_script_and_then_the_script_can_serve_its_functions(tmp_path):
    assert run(tmp_path, DOCTESTS) == "0 3 then 3\n"


def test_ctrl_c_and_the_quit_of_pdb_reach_the_caller_without_workers(tmp_path):
    printed = run(tmp_path, INTERRUPTED, typed="quit\ny\n")
    assert printed.count("caught KeyboardInterrupt") == 4, printed
    assert "caught BdbQuit" in printed or "caught SystemExit" in printed


def test_a_factory_of_an_application_is_advised_to_use_app_which_serves_it(tmp_path):
    printed = run(tmp_path, FACTORY)
    assert "creates it to --app" in printed
    assert "home page" in printed
