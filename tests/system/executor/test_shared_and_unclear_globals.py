"""Globals that share objects, and those for which an Executor warns. Each test runs a script."""

import re
import sys
from textwrap import dedent, indent

import pytest

from tests.system.executor.scripts import output_of

pytestmark = pytest.mark.newest_python

START = """
def run(function, *args):
    print(executor.submit(function, *args).result(), flush=True)
executor = balancer.Executor(1, initializer=globals().get("load"))
"""


def results_and_warnings(folder, top, body, *, has_guard=True):
    """Return the lines that a script prints, and the globals that it is warned of."""
    body = START + dedent(body)
    body = 'if __name__ == "__main__":' + indent(body, "    ") if has_guard else body
    output = output_of(folder, {"job.py": f"import balancer\n{dedent(top)}\n{body}"}, "job.py")
    warning = r"the Executor cannot tell .* the global '(.*)' .* initargs.*\n"
    return re.sub(warning, "", output).splitlines(), re.findall(warning, output)


@pytest.mark.parametrize("has_guard", [True, False])
def test_a_global_that_others_hold_is_one_object_in_the_worker(tmp_path, has_guard):
    top = """
        import types
        rates, MARKER = {}, object()
        alias, shop, shops = rates, types.SimpleNamespace(rates=rates), [rates]
        class Shop:
            prices = rates
        def load():
            rates["tea"] = 5
    """
    body = """
        late = {"rates": rates}
        run(lambda: [one["tea"] for one in (alias, shop.rates, shops[0], late["rates"])])
        run(lambda: Shop.prices["tea"])
        run(lambda own=rates, *, limit=MARKER: (own["tea"], limit is MARKER))
        run(lambda given: given, rates)
    """
    seen = results_and_warnings(tmp_path, top, body, has_guard=has_guard)
    assert seen == (["[5, 5, 5, 5]", "5", "(5, True)", "{}"], [])


def test_a_global_stays_the_one_that_a_changed_object_holds(tmp_path):
    top = """
        import types
        config = {"size": 1}
        db = types.SimpleNamespace(config=config)
        def load():
            db.is_open = True
    """
    body = """
        run(lambda: config.update(size=2))
        run(lambda: (db.is_open, db.config["size"]))
    """
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (["None", "(True, 2)"], [])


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


def test_a_changed_object_deep_in_another_global_gives_one_warning(tmp_path):
    top = """
        rates = {}
        chain = {"shops": [{"rates": rates}]}
        def load():
            rates["tea"] = 5
    """
    body = "run(lambda: len(chain))\n" * 2
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (["1", "1"], ["chain"])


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


@pytest.mark.parametrize(
    ("read", "results", "warned"),
    [("area", ["4", "9"], []), ("border()", ["8", "12"], ["square"])],
)
def test_a_cache_in_an_object_is_dropped_when_the_program_changes_it(
    tmp_path, read, results, warned
):
    body = f"for square.side in (2, 3):\n    run(lambda: square.{read})"
    assert results_and_warnings(tmp_path, SQUARE, body) == (results, warned)


def test_a_cache_of_the_imported_value_gives_a_warning(tmp_path):
    top = SQUARE + "def border():\n    return square.border()"
    body = "square.side = 2\nrun(border)\nrun(lambda: square.side)"
    assert results_and_warnings(tmp_path, top, body) == (["4", "2"], ["square"])


@pytest.mark.parametrize(("first", "warned"), [("", []), ("run(int)", ["table"])])
def test_a_large_global_that_differs_gives_a_warning_once_a_call_has_run(tmp_path, first, warned):
    body = f"table[-1] = 7\n{first}\nrun(lambda: table[-1])"
    results, names = results_and_warnings(tmp_path, "table = [0.5] * 200_000", body)
    assert (results[-1], names) == ("7", warned)


def test_a_new_equal_object_replaces_what_a_call_has_stored_with_a_warning(tmp_path):
    body = "run(lambda: cache.update(a=1))\ncache = None\ncache = {}\nrun(lambda: cache)"
    assert results_and_warnings(tmp_path, "cache = {}", body) == (["None", "{}"], ["cache"])


def test_a_module_that_the_initializer_imports_and_changes_gives_a_warning(tmp_path):
    (tmp_path / "prices.py").write_text("rate = 1\ndef reader():\n    return lambda: rate")
    top = "def load():\n    import prices\n    prices.rate = 5"
    body = "import prices\nrun(prices.reader())"
    assert results_and_warnings(tmp_path, top, body) == (["1"], ["rate"])


@pytest.mark.parametrize("has_guard", [True, False])
def test_a_function_may_use_lazy_imports(tmp_path, has_guard):
    (tmp_path / "prices.py").write_text("rates = {'tea': 1}")
    top = "__lazy_modules__ = ['html', 'prices']\nimport html\nfrom prices import rates"
    body = """
        run(lambda: html.escape("<") + str(rates["tea"]))
        rates["tea"] = 2
        run(lambda: rates["tea"])
    """
    assert results_and_warnings(tmp_path, top, body, has_guard=has_guard) == (["&lt;1", "2"], [])


def test_a_lazy_import_in_a_workers_later_call_gives_no_warning(tmp_path):
    top = "__lazy_modules__ = ['statistics']\nimport statistics"
    body = "run(abs, -1)\nrun(lambda: statistics.mean([1, 3]))"
    assert results_and_warnings(tmp_path, top, body) == (["1", "2"], [])


def test_what_the_initializer_stores_in_a_lazy_import_stays(tmp_path):
    (tmp_path / "prices.py").write_text("rates = {}")
    top = "__lazy_modules__ = ['prices']\nfrom prices import rates\ndef load(): rates['tea'] = 5"
    body = "run(int)\nlen(rates)\nrun(lambda: rates)"
    warned = ["rates"] if sys.version_info >= (3, 15) else []  # before, no import is lazy
    assert results_and_warnings(tmp_path, top, body) == (["0", "{'tea': 5}"], warned)


def test_an_object_whose_pickling_fills_a_cache_does_not_count_as_changed(tmp_path):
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
    assert results_and_warnings(tmp_path, top, body) == (["2"] * 3, ["frame"])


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


def test_a_class_has_the_programs_attribute_if_the_function_names_either(tmp_path):
    top = """
        import threading
        class Product:
            _tax, lock = 0, threading.Lock()
        class Book(Product): ...
        def tax_of(book):
            return book._tax
    """
    body = """
        Product._tax, Book._tax = 7, 8
        run(lambda book: book._tax, Book())
        del Book._tax
        run(lambda book: book._tax, Book())
        run(lambda: tax_of(Book()))
        run(lambda book: tax_of(book), Book())
    """
    assert results_and_warnings(tmp_path, top, body) == (["8", "7", "7", "0"], [])


def test_imported_globals_that_share_an_object_and_equal_the_programs_stay(tmp_path):
    top = """
        UNSET = object()
        CHOICES = (UNSET, 1)
        def is_unset(value, default=UNSET):
            return value is default
    """
    body = "run(lambda: is_unset(CHOICES[0]) and is_unset(UNSET))"
    assert results_and_warnings(tmp_path, top, body) == (["True"], [])


def test_a_large_set_that_nobody_changes_gives_no_warning(tmp_path):
    top, body = "words = set(map(str, range(200_000)))", "run(int)\nrun(lambda: len(words))"
    assert results_and_warnings(tmp_path, top, body) == (["0", "200000"], [])


def test_a_cache_that_the_program_fills_gives_a_warning(tmp_path):
    top = SQUARE.replace("@functools.cached_property", "") + "def load():\n    square.side = 5"
    body = "run(lambda: square.side)\nsquare.border()\nrun(lambda: square.side)"
    assert results_and_warnings(tmp_path, top, body, has_guard=False) == (["5", "1"], ["square"])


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
