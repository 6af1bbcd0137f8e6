"""What ends with a worker of an Executor, its limit on memory, and what its calls have printed."""

import gc
import os
import sys
import time
from multiprocessing import get_context

import pytest

from balancer import Executor, WorkerDied
from balancer.system.containment.marks import NO_MARK_WARNING
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.executor.containment_calls import (
    LIMIT_BYTES,
    TOO_MANY_BYTES,
    give_lock_to_program_and_exit,
    in_inner_executor,
    keep_memory,
    kill_inner_workers,
    start_program,
)
from tests.system.executor.scripts import output_of

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="marks and memory_limit need Linux"),
    pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning"),
]
each_method = pytest.mark.parametrize("method", ["spawn", "fork", "forkserver"])


@each_method
def test_programs_have_ended_before_a_retry_begins(method, tmp_path):
    executor = Executor(1, get_context(method), retries=1)
    with executor, pytest.raises(WorkerDied, match="try 2"):
        executor.submit(give_lock_to_program_and_exit, tmp_path / "lock").result()


def test_a_program_outlives_the_recycling_of_its_worker_and_the_crash_of_the_next():
    with Executor(1, max_tasks_per_child=1) as executor:
        pid = executor.submit(start_program).result()
        executor.submit(os._exit, 1).exception()
    assert is_alive(pid)
    os.kill(pid, 9)


def test_a_worker_takes_the_programs_of_inner_executors_with_it_but_not_of_outer_ones():
    with Executor(1) as executor:
        own = executor.submit(start_program).result()
        inner = executor.submit(in_inner_executor, start_program).result()
        innermost = executor.submit(in_inner_executor, in_inner_executor, start_program).result()
        executor.submit(kill_inner_workers).result()
        wait_until(lambda: not is_alive(innermost))
        assert all(map(is_alive, [own, inner]))
        executor.submit(os._exit, 1).exception()
        assert not any(map(is_alive, [own, inner]))


@pytest.mark.gate_takes_every(3)
@each_method
def test_only_the_calls_that_pass_the_memory_limit_fail(method):
    gc.collect()  # A forked worker would get more room by freeing the garbage of earlier tests.
    _inherited_by_a_fork = b"x" * TOO_MANY_BYTES
    program = f"import time; data = b'x' * {TOO_MANY_BYTES}; time.sleep({PATIENCE_S})"
    calls = (
        (keep_memory, PATIENCE_S),
        *[(keep_memory, 0)] * 3,  # These mostly end between two checks.
        (os.system, f'{sys.executable} -c "{program}"'),
    )
    with Executor(1, get_context(method), memory_limit=LIMIT_BYTES) as executor:
        pairs = [(executor.submit(*call), executor.submit(time.sleep, 0.15)) for call in calls]
    for bad, good in pairs:
        assert type(bad.exception()) is WorkerDied
        assert "MiB of memory, above memory_limit" in str(bad.exception())
        assert good.exception() is None


def test_joblib_takes_the_memory_limit(tmp_path):
    script = """
        import balancer.joblib_backend, time
        from joblib import Parallel, delayed, parallel_config
        with parallel_config(backend="balancer", n_jobs=2, memory_limit="100MiB"):
            Parallel()([delayed(lambda size: len([b"x" * size, time.sleep(30)]))(100 << 20)])
    """
    assert "above memory_limit" in output_of(tmp_path, {"main.py": script}, "main.py")


@pytest.mark.parametrize(
    ("system", "warning"),
    [
        ("sys.platform = 'darwin'", "memory_limit needs Linux: it has no effect"),
        ("resource.setrlimit(marks._limit(), (1 << 40, 1 << 40))", NO_MARK_WARNING),
    ],
    ids=["not Linux", "no mark"],
)
def test_what_cannot_take_effect_is_logged_once(system, warning, tmp_path):
    script = f"""
        import balancer, logging, resource, sys
        from balancer.system.containment import marks
        def run():
            with balancer.Executor(1, memory_limit="1GiB") as executor:
                print(executor.submit(abs, -1).result())
        if __name__ == "__main__":
            logging.basicConfig(stream=sys.stdout)
            run()
            {system}
            run()
            run()
    """
    output = output_of(tmp_path, {"main.py": script}, "main.py")
    assert output.splitlines() == ["1", f"WARNING:balancer:{warning}", "1", "1"]


def test_what_a_call_has_printed_survives_a_later_crash(tmp_path):
    script = """
        import balancer, os
        if __name__ == "__main__":
            with balancer.Executor(1) as executor:
                executor.submit(print, "printed").result()
                executor.submit(exec, "import sys; sys.stderr.close(); sys.stdout = None").result()
                executor.submit(os._exit, 1)
    """
    assert output_of(tmp_path, {"main.py": script}, "-E", "main.py") == "printed\n"
