"""Which values of its globals a call gets, and when an Executor warns or refuses the call."""

import re
from textwrap import dedent, indent

import pytest

from balancer.executor.pickles.worker_globals import BOTH, HELD, NOT_SENT, REFERRED, SAME_NUMBERS
from tests.system.executor.scripts import output_of

START = """
def run(function, *args):
    future = executor.submit(function, *args)
    print(future.exception() or future.result(), flush=True)
executor = balancer.Executor(1, initializer=globals().get("load"))
"""


def results_and_warnings(folder, top, body, *, has_guard=True):
    """Return the lines that a script prints, and the globals that it is warned of."""
    body = START + dedent(body)
    body = 'if __name__ == "__main__":' + indent(body, "    ") if has_guard else body
    output = output_of(folder, {"job.py": f"import balancer\n{dedent(top)}\n{body}"}, "job.py")
    warning = r"each submit.* the global '(.*)', .* initializer\n"
    return re.sub(warning, "", output).splitlines(), re.findall(warning, output)


@pytest.mark.parametrize("has_guard", [True, False])
def test_globals_and_arguments_that_are_only_read_share_their_objects(tmp_path, has_guard):
    top = """
        class Node: ...
        nodes = [Node(), Node()]
        ranks = {node: rank for rank, node in enumerate(nodes)}
    """
    body = """
        for node in nodes * 2:
            run(lambda given: (ranks[given], ranks[nodes[1]]), node)
    """
    seen = results_and_warnings(tmp_path, top, body, has_guard=has_guard)
    assert seen == (["(0, 1)", "(1, 1)"] * 2, [])


SQUARE = """
import functools
class Square:
    side, _border = 1, None
    @functools.cached_property
    def area(self):
        return self.side ** 2
    def border(self):
        self._border = self._border or 4 * self.side
        return self._border
square = Square()
square.side = 1
"""


@pytest.mark.parametrize(("read", "results"), [("area", ["4", "9"]), ("border()", ["8", "12"])])
def test_a_cache_in_an_object_is_dropped_when_the_program_changes_it(tmp_path, read, results):
    body = f"for square.side in (2, 3):\n    run(lambda: square.{read})"
    assert results_and_warnings(tmp_path, SQUARE, body) == (results, [])


@pytest.mark.parametrize("has_guard", [True, False])
def test_a_function_may_use_lazy_imports(tmp_path, has_guard):
    (tmp_path / "prices.py").write_text("rates = {'tea': 1}")
    top = "lazy import html\nlazy from prices import rates"
    body = """
        run(lambda: html.escape("<") + str(rates["tea"]))
        rates["tea"] = 2
        run(lambda: rates["tea"])
    """
    assert results_and_warnings(tmp_path, top, body, has_guard=has_guard) == (["&lt;1", "2"], [])


@pytest.mark.parametrize("has_guard", [True, False])
def test_a_function_may_use_lazily_imported_submodules(tmp_path, has_guard):
    top = "lazy import email.utils, email.header, wsgiref.util\nimport wsgiref as gateway"
    body = """
        run(lambda: email.utils.unquote("<a>") + str(email.header.Header("b")))
        run(lambda: gateway.util.is_hop_by_hop("te"))
    """
    assert results_and_warnings(tmp_path, top, body, has_guard=has_guard) == (["ab", "True"], [])


def test_a_lazy_import_that_fails_refuses_only_the_functions_that_name_it(tmp_path):
    top = """
        lazy import charts
        def annotated(numbers: charts.Series): return sum(numbers)
    """
    body = "run(lambda: charts.draw())\nrun(annotated, [1, 2])"
    (refusal, result), _ = results_and_warnings(tmp_path, top, body, has_guard=False)
    assert re.search("No module named 'charts'.* move it into the function", refusal)
    assert result == "3"


def test_a_module_that_goes_by_value_may_have_lazy_imports(tmp_path):
    (tmp_path / "pages.py").write_text("lazy from html import escape")
    top = "import cloudpickle, pages\ncloudpickle.register_pickle_by_value(pages)"
    body = "run(lambda: pages.escape('<'))"
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (["&lt;"], [])


@pytest.mark.parametrize("has_guard", [True, False])
def test_a_sentinel_keeps_its_identity(tmp_path, has_guard):
    (tmp_path / "marks.py").write_text("END = sentinel('END')\ndef is_end(x): return x is END")
    top = "from marks import END, is_end\nTOP = sentinel('TOP')\ndef is_top(x): return x is TOP"
    body = """
        LATE = sentinel("LATE", repr="<late>")
        run(is_top, TOP)
        run(is_end, END)
        run(lambda given: (given is LATE, repr(given)), LATE)
        print(executor.submit(lambda: [TOP, LATE, END]).result() == [TOP, LATE, END])
    """
    seen = results_and_warnings(tmp_path, top, body, has_guard=has_guard)
    assert seen == (["True", "True", "(True, '<late>')", "True"], [])


def test_a_lazy_import_in_a_workers_later_call_gives_no_warning(tmp_path):
    top = "lazy import statistics"
    body = "run(abs, -1)\nrun(lambda: statistics.mean([1, 3]))"
    assert results_and_warnings(tmp_path, top, body) == (["1", "2"], [])


def test_what_the_initializer_stores_in_a_lazy_import_stays(tmp_path):
    (tmp_path / "prices.py").write_text("rates = {}")
    top = "lazy from prices import rates\ndef load(): rates['tea'] = 5"
    body = "run(int)\nlen(rates)\nrun(lambda: rates)"
    assert results_and_warnings(tmp_path, top, body) == (["0", "{'tea': 5}"], [])


def test_an_object_whose_pickling_fills_a_cache_arrives(tmp_path):
    top = """
        class Frame:
            def __getstate__(self):
                self.cache.append(1)
                return {"rows": self.rows, "cache": []}
        frame = Frame()
        frame.rows, frame.cache = 1, []
        def load(): ...
    """
    body = "frame.rows = 2\n" + "run(lambda: frame.rows)\n" * 3
    assert results_and_warnings(tmp_path, top, body) == (["2"] * 3, [])


def test_the_start_runs_no_pickling_code_of_the_program(tmp_path):
    top = """
        class Lazy:
            def __getstate__(self):
                print("loaded")
        lazy = [Lazy()]
        def load(): ...
    """
    assert results_and_warnings(tmp_path, top, "run(lambda: 1)") == (["1"], [])


def test_a_connection_that_an_object_leaves_out_of_its_pickle_stays(tmp_path):
    top = """
        class Client:
            connection = None
            def __getstate__(self):
                return {"url": "local"}
        client = Client()
        def load():
            client.connection = "open"
    """
    body = "run(lambda: client.connection)"
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (["open"], [])


def test_functions_that_were_loaded_keep_their_own_globals(tmp_path):
    body = """
        saved = []
        for rate in (2, 10):
            saved.append(cloudpickle.loads(cloudpickle.dumps(lambda: rate)))
        run(lambda: [function() for function in saved] + [rate])
    """
    assert results_and_warnings(tmp_path, "import cloudpickle", body) == (["[2, 10, 10]"], [])


def test_an_array_that_is_read_only_in_the_program_arrives_writable(tmp_path):
    body = """
        for size in (8, 2**21):
            run(numpy.ndarray.sort, numpy.frombuffer(bytes(size)))
            run(lambda array: array.sort(), numpy.frombuffer(bytes(size)))
    """
    assert results_and_warnings(tmp_path, "import numpy", body) == (["None"] * 4, [])


def test_a_marker_stays_the_one_that_imported_functions_compare_with(tmp_path):
    top = """
        UNSET = object()
        CHOICES = (UNSET, 1)
        def is_unset(value, default=UNSET):
            return value is default
    """
    body = "run(lambda: is_unset(CHOICES[0]) and is_unset(UNSET))"
    assert results_and_warnings(tmp_path, top, body) == (["True"], [])


def test_an_imported_class_has_the_programs_attribute_if_the_function_names_both(tmp_path):
    top = """
        import threading
        class Product:
            _tax, lock = 0, threading.Lock()
        class Book(Product): ...
    """
    body = """
        Product._tax = 7
        run(lambda: Book._tax)
        Book._tax = 8
        run(lambda: Book()._tax)
    """
    assert results_and_warnings(tmp_path, top, body) == (["7", "8"], [])


def test_a_lambda_of_a_module_sees_an_attribute_that_the_initializer_has_set(tmp_path):
    (tmp_path / "prices.py").write_text("rate = 1\ndef reader():\n    return lambda: rate")
    top = "import prices\ndef load():\n    prices.rate = 5"
    assert results_and_warnings(tmp_path, top, "run(prices.reader())") == (["5"], [])


def test_a_model_that_calls_load_lasts_for_one_map_and_gives_one_warning(tmp_path):
    top = """
        model = None
        def has_loaded(_):
            global model
            was_missing, model = model is None, "weights"
            return was_missing
    """
    body = "print([*executor.map(has_loaded, range(3))], flush=True)\nrun(has_loaded, 0)\n" * 2
    seen = results_and_warnings(tmp_path, top, body, has_guard=False)
    assert seen == (["[True, False, False]", "True"] * 2, ["model"])


RATES = """
rates = {"tea": 1}
alias, chain = rates, {"shops": [rates]}
def load():
    rates["milk"] = 5
"""


@pytest.mark.parametrize("has_guard", [True, False])
def test_a_call_is_refused_while_both_sides_have_changed_its_global(tmp_path, has_guard):
    body = """
        run(lambda: rates)
        rates["tea"] = 2
        run(lambda: rates)
        rates = {"tea": 3}
        run(lambda: rates)
    """
    lines = ["{'tea': 1, 'milk': 5}", BOTH.format("rates"), "{'tea': 3}"]
    assert results_and_warnings(tmp_path, RATES, body, has_guard=has_guard) == (lines, [])


def test_a_change_below_the_guard_is_refused_if_the_initializer_changes_the_import(tmp_path):
    body = "rates['tea'] = 2\nrun(lambda: rates)"
    assert results_and_warnings(tmp_path, RATES, body) == ([BOTH.format("rates")], [])


@pytest.mark.parametrize("has_guard", [True, False])
def test_the_programs_copy_of_what_the_initializer_has_changed_is_refused(tmp_path, has_guard):
    body = "run(lambda: alias)\nrun(lambda: chain)\nrun(lambda given: given, rates)"
    seen = results_and_warnings(tmp_path, RATES, body, has_guard=has_guard)
    assert seen == ([HELD.format("rates")] * 3, [])


def test_a_global_lock_that_the_initializer_assigns_is_the_programs_lock(tmp_path):
    script = """
        import balancer, multiprocessing
        lock = multiprocessing.get_context("spawn").Lock()
        def keep(given):
            global lock
            lock = given
        with balancer.Executor(1, initializer=keep, initargs=(lock,)) as executor:
            with lock:
                print(executor.submit(lambda: lock.acquire(False)).result())
            print(executor.submit(lambda: lock.acquire(False)).result(), lock.acquire(False))
    """
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "False\nTrue False\n"


@pytest.mark.parametrize(
    ("module", "method"), [("random", "spawn"), ("numpy.random", "spawn"), ("numpy.random", "fork")]
)
def test_each_worker_draws_its_own_numbers_from_a_modules_generator(tmp_path, module, method):
    script = f"""
        import balancer, multiprocessing
        from {module} import random, seed
        seed(1)
        context = multiprocessing.get_context("{method}")
        with balancer.Executor(1, context) as one, balancer.Executor(1, context) as other:
            drawn = [pool.submit(lambda: random()).result() for pool in (one, other) * 2]
        print(len(set(drawn)))
    """
    assert output_of(tmp_path, {"job.py": script}, "job.py") == "4\n"


@pytest.mark.parametrize("kind", ["random.Random", "numpy.random.RandomState"])
def test_a_draw_from_a_copy_of_the_programs_generator_is_refused_unless_seeded(tmp_path, kind):
    top = f"""
        import copy, {kind.rpartition(".")[0]}
        chance = {kind}(1)
        draw, first = chance.random, {kind}(7).random()
        def draw_seeded():
            chance.seed(7)
            return chance.random() == first
    """
    body = """
        run(lambda: chance.random())
        run(lambda: draw())
        run(lambda: first < 1 or chance.random())
        run(draw_seeded)
        run(lambda: repr(chance))
        run(lambda: copy.deepcopy(chance).random())
    """
    refusal = SAME_NUMBERS.format("chance")
    lines = [refusal, SAME_NUMBERS.format("draw"), "True", "True", f"<{refusal}>", refusal]
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (lines, [])


def test_a_method_of_the_initializers_object_sees_the_programs_later_value(tmp_path):
    top = """
        limit = 1
        class Model:
            def predict(self):
                return limit
        def load():
            global model
            model = Model()
    """
    body = "for limit in (1, 2):\n    run(lambda: model.predict())"
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (["1", "2"], [])


def test_each_call_of_a_map_has_its_own_bound_objects_and_shares_the_globals(tmp_path):
    top = """
        from functools import partial
        class Node: ...
        nodes, loads = [Node()], []
        def add(seen, node, n):
            seen.append(n), loads.append(n)
            return seen, len(loads), node is nodes[0]
        def counter(total=0):
            def count(n):
                nonlocal total
                total += n
                return total
            return count
    """
    body = """
        for function in partial(add, [0], nodes[0]), counter():
            print([*executor.map(function, [1, 2])], flush=True)
    """
    lines = ["[([0, 1], 1, True), ([0, 2], 2, True)]", "[1, 2]"]
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (lines, ["loads"])


SHOP = """
import sqlite3, types
RATE, PRICES, options, cache, model = 1, {"tea": 1}, types.SimpleNamespace(fee=0), {}, None
database = log = sqlite3.connect(":memory:")
class Shop:
    currency = "EUR"
    @property
    def label(self):
        return self.currency
class Branch(Shop): ...
STEPS = [lambda: RATE]
def price():
    return STEPS[0]() * PRICES["tea"] + options.fee
def configure(rate):
    global RATE
    RATE = rate
def calls():
    global model
    model = model or []
    model.append(cache.setdefault(len(cache), 0))
    return len(model), len(cache), database.execute("SELECT 1").fetchone()[0]
def write(is_used):
    return is_used and log.execute("SELECT 1")
"""


def test_the_scripts_code_sees_the_programs_values_only_within_a_lambdas_call(tmp_path):
    body = """
        for change in range(3):
            configure(10 + change)
            PRICES.update(tea=2)
            options.fee = 3
            run(lambda: price())
        run(price)
        run(lambda: Branch().label)
        Branch.currency = "CHF"
        run(lambda: Branch().label)
        print(*executor.map(lambda shop: shop.label, [Shop(), Branch(), Branch()]), flush=True)
        run(getattr, Branch, "currency")
    """
    lines = ["23", "25", "27", "1", "EUR", "CHF", "EUR CHF CHF", "EUR"]
    assert results_and_warnings(tmp_path, SHOP, body) == (lines, [])


def test_the_scripts_code_keeps_its_caches_and_refuses_what_cannot_be_sent(tmp_path):
    body = """
        database.execute("SELECT 2")
        log = sqlite3.connect(":memory:")
        run(calls)
        for _ in range(2):
            run(lambda: calls())
        run(lambda: write(False))
        run(lambda: write(True))
    """
    lines = ["(1, 1, 1)", "(2, 2, 1)", "(3, 3, 1)", "False", NOT_SENT.format("log")]
    assert results_and_warnings(tmp_path, SHOP, body) == (lines, [])


def test_the_scripts_code_keeps_its_own_objects_while_the_program_has_not_changed_them(tmp_path):
    top = """
        import os, random
        class Sampler:
            def __init__(self):
                self.chance = random.Random()
        SAMPLER, ROWS, PID, TABLE = Sampler(), [], os.getpid(), {}
        def draw():
            ROWS.append(SAMPLER.chance.random())
            return len(set(ROWS)), PID == os.getpid()
        def size():
            return len(TABLE)
        def load():
            global SAMPLER
            SAMPLER = Sampler()
    """
    body = """
        ROWS.clear(), vars(SAMPLER), PID
        for _ in range(2):
            run(lambda: draw())
        for count in 3, 3000:
            TABLE.update(dict.fromkeys(range(count)))
            run(lambda: size())
    """
    lines = ["(1, True)", "(2, True)", "3", NOT_SENT.format("TABLE")]
    assert results_and_warnings(tmp_path, top, body) == (lines, [])


@pytest.mark.parametrize("has_guard", [True, False])
def test_a_call_sees_one_object_where_the_initializer_keeps_a_reference(tmp_path, has_guard):
    top = """
        import types
        root, options = types.SimpleNamespace(step=lambda: 1), {"labels": [], "limit": 1}
        def load():
            global kept
            kept = root, options["labels"]
    """
    body = """
        kept = None
        run(lambda: (kept[0] is root, kept[1] is options["labels"]))
        options["limit"], root.step = 2, lambda: 2
        run(lambda: options["limit"])
        run(lambda: kept and root.step())
        run(lambda: root.step())
    """
    refusal = REFERRED.format("root")
    lines = ["(True, True)", "2", refusal, refusal if has_guard else "2"]
    assert results_and_warnings(tmp_path, top, body, has_guard=has_guard) == (lines, [])


def test_a_function_that_is_replaced_on_an_object_that_the_initializer_read(tmp_path):
    top = """
        class Settings: ...
        def adder(amount): return lambda: amount
        settings = Settings()
        settings.step = adder(1)
        def load(): return settings.step
    """
    body = "for n in 1, 2:\n    run(lambda: settings.step())\n    settings.step = adder(2)"
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (["1", "2"], [])


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
@pytest.mark.parametrize("start", [["job.py"], ["-m", "job"]], ids=["path", "module"])
def test_a_replacement_worker_imports_the_script_as_it_was(tmp_path, method, start):
    script = f"""
        import balancer, multiprocessing, os, pathlib
        RATE = 1
        def rate(): return RATE
        if __name__ == "__main__":
            with balancer.Executor(1, multiprocessing.get_context("{method}")) as executor:
                print(executor.submit(rate).result())
                pathlib.Path(__file__).write_text("def rate(): return 'edited'")
                executor.submit(os._exit, 1).exception()
                RATE = 2
                print(executor.submit(rate).result(), executor.submit(lambda: rate()).result())
    """
    assert output_of(tmp_path, {"job.py": script}, *start) == "1\n1 2\n"


def test_a_script_s_map_pickles_its_lambda_once_and_its_executor_keeps_no_closure(tmp_path):
    top = """
        import gc, weakref
        class Counted:
            def __reduce__(self):
                print("pickled", flush=True)
                return Counted, ()
        def holding(held):
            return lambda _: bool(held)
    """
    body = """
        reference = weakref.ref(held := Counted())
        print(*executor.map(holding(held), range(3)), flush=True)
        run(holding(held), 0)
        del held
        executor.shutdown()
        gc.collect()
        print(reference())
    """
    lines, _ = results_and_warnings(tmp_path, top, body)
    # The worker pickles it once more, for the copies of the map's calls.
    assert lines == ["pickled", "pickled", "True True True", "pickled", "True", "None"]


def test_two_names_of_an_object_to_which_the_initializer_refers_give_no_two_objects(tmp_path):
    top = "alias = table = {}\ndef load():\n    global holder\n    holder = [table]"
    body = "run(lambda: alias is table)\nrun(lambda: holder[0] is table is alias)"
    lines = ["True", HELD.format("table")]
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (lines, [])


def test_the_scripts_properties_large_numbers_proxies_and_caches_stay_as_they_are(tmp_path):
    top = """
        import numpy
        class Proxy:
            __slots__ = ()
            def __getattr__(self, name):
                raise SystemExit(name)
        class Tank:
            level = property(lambda self: self._level, lambda self, n: vars(self).update(_level=-n))
        PRIME, proxy, memo, weights = 2**19937 - 1, Proxy(), {}, numpy.zeros(2)
        def fill(tank, n):
            tank.level = memo[n] = n
            return tank.level, float(weights.sum())
    """
    body = """
        memo.update(dict.fromkeys(range(2000)))
        weights = numpy.ones(2)
        run(lambda: fill(Tank(), 2))
    """
    assert results_and_warnings(tmp_path, top, body) == (["(-2, 2.0)"], [])
