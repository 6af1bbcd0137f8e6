"""What counts towards the timeout of an Executor's call, and what the log says of a timeout."""

import pytest

from tests.system.executor.scripts import output_of

pytestmark = pytest.mark.short_limit

SLOW = """
import multiprocessing, time

if multiprocessing.parent_process():
    time.sleep(2)
LOADERS = type(__loader__).__name__, type(__spec__.loader).__name__

def loaders():
    return LOADERS
"""
REAL_LOADERS = "('SourceFileLoader', 'SourceFileLoader')\n"


def test_the_imports_that_load_a_call_do_not_count_and_leave_no_time_over(tmp_path):
    """The modules are named by a function, by a global of a lambda, and by an argument."""
    code = """
    import importlib, time
    import first, second, small
    from balancer import Executor

    class Third:
        def __reduce__(self):
            return importlib.import_module, ("third",)

    with Executor(3, timeout=1) as executor:
        futures = [
            executor.submit(first.loaders),
            executor.submit(lambda: second.loaders()),
            executor.submit(getattr, Third(), "LOADERS"),
        ]
        for future in futures:
            print(future.exception() or future.result())
        print(type(executor.submit(small.sleep).exception()).__name__)
    """
    files = {"main.py": code} | dict.fromkeys(["first.py", "second.py", "third.py"], SLOW)
    files["small.py"] = "import time\ndef sleep(): time.sleep(1.9)"
    assert output_of(tmp_path, files, "main.py") == REAL_LOADERS * 3 + "CallTimedOut\n"


def test_a_native_library_and_a_module_that_forks_or_starts_a_thread_do_not_count(tmp_path):
    """A native library is loaded in ``create_module``. The thread imports a small module while the
    slow one is imported, and must not end the pause of the timeout."""
    library = """
    import importlib, importlib.util, os, sys, threading, time

    class Native:
        def find_spec(self, name, path, target=None):
            return importlib.util.spec_from_loader(name, self) if name == "native" else None

        def create_module(self, spec):
            threading.Thread(target=importlib.import_module, args=["colorsys"]).start()
            time.sleep(2)

        def exec_module(self, module):
            if child := os.fork():
                module.status = os.waitpid(child, 0)[1]

    def install():
        sys.meta_path.append(Native())

    class Module:
        def __reduce__(self):
            return importlib.import_module, ("native",)
    """
    code = """
    import library
    from balancer import Executor

    with Executor(1, initializer=library.install, timeout=1) as executor:
        print(executor.submit(getattr, library.Module(), "status", None).result())
    """
    files = {"main.py": code, "library.py": library}
    assert output_of(tmp_path, files, "-Wignore::DeprecationWarning", "main.py") == "0\n"


def test_other_unpickling_and_an_import_inside_the_function_count(tmp_path):
    code = """
    import importlib, time
    from balancer import Executor

    class Endless:
        def __reduce__(self):
            return time.sleep, (600,)

    with Executor(2, timeout=1) as executor:
        futures = executor.submit(id, Endless()), executor.submit(importlib.import_module, "slow")
        print(*(future.exception().args[0].splitlines()[0] for future in futures), sep="\\n")
    """
    shown = output_of(tmp_path, {"main.py": code, "slow.py": SLOW}, "main.py")
    assert shown == "the call did not end within 1 s\n" * 2


def test_an_import_beyond_its_limit_is_told_to_use_an_initializer_which_helps(tmp_path):
    code = """
    import importlib, slow
    from balancer import Executor
    from balancer.executor import executor_pool

    executor_pool.IMPORTS_S = 0.1
    for initializer in (None, importlib.import_module):
        with Executor(1, None, initializer, ["slow"], timeout=1) as executor:
            future = executor.submit(slow.loaders)
            print(future.exception() or future.result())
    """
    shown = output_of(tmp_path, {"main.py": code, "slow.py": SLOW}, "main.py")
    assert "do it in the Executor's initializer" in shown
    assert shown.endswith(REAL_LOADERS)


def test_the_log_names_the_timeout_of_a_call_that_runs_again(tmp_path):
    code = """
    import os, time
    from balancer import Executor

    def hang_once():
        if not os.path.exists("seen"):
            os.mkdir("seen")
            time.sleep(600)

    if __name__ == "__main__":
        with Executor(1, timeout=1, retries=1) as executor:
            executor.submit(hang_once).result()
    """
    shown = output_of(tmp_path, {"main.py": code}, "main.py")
    assert shown.endswith("its call exceeded the timeout of 1 s; no call has failed\n")
