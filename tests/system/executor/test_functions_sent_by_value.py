"""Which functions go by value, and which globals they then see. Each test runs a real script."""

from textwrap import indent

import pytest

from tests.system.executor.scripts import output_of

TOP = """
import functools, logging, multiprocessing, os, sys
from balancer import Executor
log = logging.getLogger(__name__)
MISSING = object()
level, limit, table, nested = 1, 10, {}, {"db": {"port": 1}}

class Settings:
    rate = 1
    def scaled(self):
        return self.rate * limit

settings = Settings()
settings.size = 1

def prepare():
    global level
    level = settings.size = 7
    table["rate"] = 3
    nested["db"]["port"] = 2
    Settings.rate = 4
    fibonacci(20)

def get_level():
    return level

def is_default(value=MISSING):
    return value is MISSING

@functools.cache
def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)
"""
BODY = """
limit = 20
context = multiprocessing.get_context(sys.argv[1])
with Executor(1, context, initializer=prepare) as executor:
    run = lambda function: executor.submit(function).result()
    assert (run(get_level), run(lambda: get_level()), run(lambda: level)) == (7, 7, 7)
    assert run(lambda: (table["rate"], nested["db"]["port"], Settings.rate)) == (3, 2, 4)
    assert run(lambda: settings.size) == 7
    assert [run(is_default) for _ in range(2)] == [True, True]
    assert run(lambda: (fibonacci.cache_info().currsize, fibonacci(20))) == (21, 6765)
    by_name = run(Settings().scaled)
    assert run(lambda: limit) == 20
    assert (run(lambda: Settings().scaled()), run(Settings().scaled)) == (80, by_name)
    assert type(run(Settings)) is Settings and Settings.rate == 1
    assert Settings.scaled.__globals__ is globals()

    level, table = 8, {"rate": 9}
    assert run(lambda: (level, table["rate"])) == (8, 9)
    def get_level():
        return "new"
    assert run(get_level) == "new"
    abs = 5
    assert run(lambda: abs) == 5
    del abs
    assert run(lambda: abs(-2)) == 2
print("checked")
"""
GUARDED = TOP + 'if __name__ == "__main__":' + indent(BODY, "    ")


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("method", ["spawn", "forkserver", "fork"])
@pytest.mark.parametrize("script", [GUARDED, TOP + BODY], ids=["guarded", "unguarded"])
def test_functions_of_a_script_run_with_and_without_a_main_guard(tmp_path, script, method):
    assert output_of(tmp_path, {"job.py": script}, "job.py", method) == "checked\n"


def test_functions_of_a_program_read_from_stdin_run(tmp_path):
    assert output_of(tmp_path, {}, "-", "spawn", input=TOP + BODY) == "checked\n"


@pytest.mark.parametrize(
    ("path", "module", "script"),
    [
        ("tool/__main__.py", "tool", GUARDED),
        ("job.py", "job", GUARDED),
        ("job.py", "job", TOP + BODY),
    ],
    ids=["package", "guarded", "unguarded"],
)
def test_functions_of_a_module_started_with_dash_m_run(tmp_path, path, module, script):
    assert output_of(tmp_path, {path: script}, "-m", module, "spawn") == "checked\n"


def test_a_lambda_of_another_module_sees_what_the_initializer_set_there(tmp_path):
    files = {
        "prices.py": """
            rate, fee = 1, 0
            def set_rate(value):
                global rate
                rate = value
            def price_of(amount):
                return lambda: amount * rate + fee
        """,
        "job.py": """
            import prices
            from balancer import Executor
            prices.fee = 1
            with Executor(1, initializer=prices.set_rate, initargs=(5,)) as executor:
                print(executor.submit(prices.price_of(2)).result())
        """,
    }
    assert output_of(tmp_path, files, "job.py") == "11\n"


def test_a_replacement_gets_the_same_globals_as_the_worker_before_it(tmp_path):
    script = """
        from balancer import Executor
        rate = 1
        def prepare():
            global rate
            rate = 2
        with Executor(1, initializer=prepare, max_tasks_per_child=2) as executor:
            for number in range(5):
                print(executor.submit(lambda: rate).result(), end=" ")
                if number == 2:
                    rate = 3
    """
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "2 2 2 3 3 "


@pytest.mark.parametrize(
    ("line", "is_guard"),
    [
        ("if '__main__' == __name__:", True),
        ("if __name__ in ('__main__',) and True:", True),
        ("is_main = __name__ == '__main__'\nif is_main:", True),
        ("match __name__:\n  case '__main__':", True),
        ("# if __name__ == '__main__':\nif type(1).__name__ == 'int':", False),
    ],
)
def test_workers_import_only_a_script_with_a_guard(tmp_path, line, is_guard):
    script = f"import balancer\nprint('top')\n{line}\n    balancer.Executor(1).submit(int)"
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "top\n" * (1 + is_guard)


@pytest.mark.parametrize(
    ("body", "advice"),
    [
        ("executor.submit(int).result()", "put what the script does under  if __name__"),
        ("if __name__ == '__main__':\n executor.submit(lambda: 1).result()", "cloudpickle>="),
        ("if __name__ == '__main__':\n def f(): ...\n executor.submit(f).result()", "above  if"),
    ],
)
def test_without_cloudpickle_the_error_says_what_helps(tmp_path, body, advice):
    top = "import sys\nsys.modules['cloudpickle'] = None\nfrom balancer import Executor\n"
    top += "executor = Executor()\n"
    assert advice in output_of(tmp_path, {"job.py": top + body}, "job.py")


def test_joblib_does_not_import_the_script_for_a_global_that_cannot_be_sent(tmp_path):
    script = """
        import threading, balancer.joblib_backend
        from joblib import Parallel, delayed, parallel_config
        lock, rate = threading.Lock(), 1
        print("top", flush=True)
        def get_rate():
            return rate
        def is_locked():
            return lock.locked()
        if __name__ == "__main__":
            rate = 2
            with parallel_config("balancer", n_jobs=2):
                for function in (get_rate, is_locked):
                    try:
                        print(Parallel()([delayed(function)()]), flush=True)
                    except Exception as error:
                        print("_thread.lock" in f"{error} {error.__cause__}")
    """
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "top\n[2]\nTrue\n"


def test_only_what_is_defined_below_the_guard_goes_by_value(tmp_path):
    script = """
        import balancer
        rate = 1
        def f():
            return rate
        try:
            if __name__ == "__main__":
                rate = 2
                def g():
                    return rate
                with balancer.Executor(1) as executor:
                    for f in [executor.submit(f).result(), executor.submit(g).result()]:
                        print(f)
        finally:
            pass
    """
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "1\n2\n"


def test_each_use_of_joblib_keeps_only_what_the_initializer_has_stored(tmp_path):
    script = """
        import balancer.joblib_backend
        from joblib import Parallel, delayed, parallel_config
        model, offset = None, 0
        def prepare():
            global offset
            offset = 100
        def predict():
            global model
            model = model or weight
            return model + offset
        with parallel_config("balancer", n_jobs=2, initializer=prepare):
            for weight in (2, 3, 4):
                print(*set(Parallel()(delayed(predict)() for _ in range(9))))
            offset = 200
            print(*set(Parallel()(delayed(predict)() for _ in range(9))))
    """
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "102\n103\n104\n204\n"


def test_an_exception_arrives_although_a_reducer_fails_on_its_traceback(tmp_path):
    script = """
        import balancer, copyreg
        copyreg.pickle(RecursionError, lambda error: (RecursionError, (error.__traceback__,)))
        def descend():
            descend()
        if __name__ == "__main__":
            with balancer.Executor(1) as executor:
                print(type(executor.submit(descend).exception()).__name__)
    """
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "RecursionError\n"


def test_an_initializer_that_is_a_lambda_can_pass_on_a_global(tmp_path):
    script = """
        import balancer
        rate = 1
        def set_rate(value):
            global rate
            rate = value
        def get_rate():
            return rate
        if __name__ == "__main__":
            rate = 2
            with balancer.Executor(1, initializer=lambda: set_rate(rate)) as executor:
                print(executor.submit(get_rate).result())
    """
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "2\n"
