"""Two traps of ``max_tasks_per_child``: each has a message, and its advice works."""

import pytest

from tests.system.executor.scripts import output_of

LEFTOVER_THREAD = """
    import logging, os, sys, threading, time
    from balancer import Executor
    from balancer.executor import executor_pool

    def upload():
        while not os.path.exists("gate"):
            time.sleep(0.01)

    def call(how):
        thread = threading.Thread(target=int if how == "join" else upload, daemon=how == "daemon")
        thread.start()
        if how == "join":
            thread.join()

    def open_gate(record):
        open("gate", "w").close()
        return True

    if __name__ == "__main__":
        logging.getLogger("balancer").addFilter(open_gate)
        how, calls = sys.argv[1], int(sys.argv[2])
        if how == "leave":
            executor_pool.SLOW_EXIT_S = 0.1
        with Executor(1, max_tasks_per_child=2) as executor:
            print(len(list(executor.map(call, [how] * calls))))
"""
PRELOAD = """
    from multiprocessing import get_context
    from balancer import Executor

    def importer(_):
        import os, slow
        return slow.pid != os.getpid()

    if __name__ == "__main__":
        try:
            Executor(1, get_context("fork"), max_tasks_per_child=1)
        except ValueError as error:
            print(error)
        context = get_context("forkserver")
        context.set_forkserver_preload(["slow"])
        with Executor(1, context, max_tasks_per_child=1) as executor:
            print(list(executor.map(importer, range(2))))
"""


@pytest.mark.parametrize("calls", ["1", "3"], ids=["at the end", "before a replacement"])
def test_a_warning_names_the_thread_that_keeps_a_worker(tmp_path, calls) -> None:
    output = output_of(tmp_path, {"script.py": LEFTOVER_THREAD}, "script.py", "leave", calls)
    done, warning = output.splitlines()
    assert done == calls
    assert "join that thread in the call, or create it with daemon=True" in warning


@pytest.mark.parametrize("how", ["join", "daemon"])
def test_the_advice_for_a_thread_works(tmp_path, how) -> None:
    assert output_of(tmp_path, {"script.py": LEFTOVER_THREAD}, "script.py", how, "3") == "3\n"


def test_the_refusal_of_fork_names_a_way_to_import_only_once(tmp_path) -> None:
    files = {"script.py": PRELOAD, "slow.py": "import os; pid = os.getpid()"}
    refusal, were_preloaded = output_of(tmp_path, files, "script.py").splitlines()
    assert "'forkserver'" in refusal
    assert "set_forkserver_preload" in refusal
    assert were_preloaded == "[True, True]"
