"""The rules for imports: the layers in ``imports.toml``, and what a process may load."""

import ast
import re
import subprocess
import sys
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

from tests.support.checkout import files_of_a_clone
from tests.support.processes import PROJECT
from tests.system.style.product_sources import LOADS_NEITHER, SOURCES, tree_of

pytestmark = pytest.mark.style

ON_THE_PATH_OF_A_REQUEST = (
    "router",
    "protocol.net.zmq_socket",
    "protocol.net.listener",
    "protocol.wire",
)
RUNS_WHAT_A_PEER_SENDS = {"recv_pyobj", "send_pyobj", "pickle", "eval", "exec"}

PACKAGES = {module for module, path in SOURCES.items() if path.name == "__init__.py"}


def imported_by(nodes):
    """Return the modules that the nodes import, by a statement or with ``import_module``."""
    names = set()
    for node in nodes:
        if isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            members = (f"{node.module}.{alias.name}" for alias in node.names)
            names |= {name if name in SOURCES else node.module for name in members}
        elif isinstance(node, ast.Call) and ast.unparse(node.func).endswith("import_module"):
            names |= {one.value for one in node.args if isinstance(one, ast.Constant)}
    return names


def imported_at_load(module):
    """Return what an import of the module imports. A lazy import runs later."""
    body = tree_of(module).body if module in SOURCES else []
    in_with = [one for node in body if isinstance(node, ast.With) for one in node.body]
    return imported_by(node for node in body + in_with if not getattr(node, "is_lazy", False))


def loaded_by(module):
    """Return all modules and packages that an import of the module loads."""
    loaded, pending = set(), [module]
    while pending:
        if (name := pending.pop()) and name not in loaded:
            loaded.add(name)
            pending += [*imported_at_load(name), name.rpartition(".")[0]]
    return loaded


def test_folders_import_at_most_what_the_contracts_allow():
    contracts = Path(__file__).with_name("imports.toml")
    # The linter configures logging, which in this process would disable the loggers of later tests.
    call = f"lint_imports({str(contracts)!r}, no_cache=True, no_logo=True)"
    command = [sys.executable, "-c", f"from importlinter.cli import lint_imports; exit({call})"]
    if subprocess.run(command, cwd=PROJECT).returncode != 0:
        pytest.fail(f"remove the import named below, or allow it in {contracts}", pytrace=False)


@pytest.mark.parametrize("module", LOADS_NEITHER)
def test_a_process_does_not_import_the_modules_forbidden_to_it(module):
    assert module in SOURCES
    assert loaded_by(module) & set(LOADS_NEITHER[module].split()) == set()


def test_no_modules_import_each_other():
    """Late imports and those for types count, too. The package itself names the public API."""
    graph = {module: imported_by(ast.walk(tree_of(module))) - {"balancer"} for module in SOURCES}
    assert set(TopologicalSorter(graph).static_order()) >= set(SOURCES)


@pytest.mark.parametrize("package", sorted(PACKAGES))
def test_no_folders_import_each_other(package):
    """Each folder and each file of a package counts as one part. ``CoreState`` is left out: it
    holds the records of the core's folders, and their rules read it."""

    def part_of(module):
        return module.removeprefix(f"{package}.").partition(".")[0]

    inside = {module for module in SOURCES if module.startswith(f"{package}.")}
    inside -= {"balancer.router.core.core_state"}
    parts = TopologicalSorter()
    for module in inside:
        imported = imported_by(ast.walk(tree_of(module))) & inside
        parts.add(part_of(module), *set(map(part_of, imported)) - {part_of(module)})
    parts.prepare()  # raises CycleError, which names the parts


@pytest.mark.parametrize("folder", ON_THE_PATH_OF_A_REQUEST)
def test_nothing_is_imported_in_the_middle_of_a_request(folder):
    """It would take milliseconds from everybody, and a descriptor, of which there may be none."""
    modules = [module for module in SOURCES if f"{module}.".startswith(f"balancer.{folder}.")]
    assert modules
    for module in modules:
        assert imported_by(ast.walk(tree_of(module))) == imported_at_load(module), module


def test_no_module_uses_a_name_that_could_run_code_from_a_peer():
    of_own_data = {
        "executor.pickles.pickling",
        "maps.journal.digests",
        "maps.journal.stored_values",
    }
    for module in SOURCES.keys() - {f"balancer.{name}" for name in of_own_data}:
        nodes = ast.walk(tree_of(module))
        names = {getattr(node, "id", None) or getattr(node, "attr", None) for node in nodes}
        assert names & RUNS_WHAT_A_PEER_SENDS == set(), module


# --- the imports of the tests ---------------------------------------------------------------------

ALLOWED_IN_TESTS = {
    # The simulation plays the planted bugs, and plants some of its own to compare their harm.
    "tests.faults.mutants": ("tests.faults.simulation.", "tests.unit.router.core."),
    "tests.faults.simulation": ("tests.faults.mutants.",),
    # The quick tier plays a few seeds of the simulation.
    "tests.unit.router.core": ("tests.faults.simulation.",),
    "tests.unit.router.reports": ("tests.faults.simulation.",),
    # The plugins are tested in runs of pytest on files outside tests/.
    "tests.system.testing": ("tests.conftest",),
    # The generated parts of the manual are compared with what their generator writes.
    "tests.unit": ("tests.tools.manual.generate",),
}
"""For a folder of ``tests/``, the beginnings of the module names that it may import as an
exception. The planted bugs that few seeds reach must be caught by the unit tests of the core."""


def may_import(importer, module):
    """Return whether a module of ``tests/`` may import another module of ``tests/``.

    Each module may import from ``support/``, from its own folder and from the folders above it.
    Outside ``unit/``, a folder such as ``faults/simulation/`` counts as one with all below it.
    A test file and a ``conftest.py`` are never imported.
    """
    folder, (home, _, name) = importer.rpartition(".")[0], module.rpartition(".")
    if module.startswith(ALLOWED_IN_TESTS.get(folder, ())):
        return True
    if name.startswith("test_") or name == "conftest":
        return False
    if module.startswith("tests.support.") or importer.startswith(f"{home}."):
        return True
    room_and_folder = importer.split(".")[1:3]
    return room_and_folder[0] != "unit" and module.split(".")[1:3] == room_and_folder


def test_tests_share_their_helpers_only_through_support():
    files = {
        ".".join(path.with_suffix("").parts): PROJECT / path
        for path in files_of_a_clone()
        if path.parts[0] == "tests" and path.suffix == ".py"
    }
    # A pattern is several times as quick as parsing. It also finds a module that a string names.
    pattern = re.compile(r"(?<![`\w])(tests(?:\.\w+)+)(?: import (\([^)]*|.*))?")
    forbidden = [
        (importer, module)
        for importer, path in files.items()
        if importer != __name__
        for name, members in pattern.findall(path.read_text(encoding="utf-8"))
        for module in (name, *(f"{name}.{member}" for member in re.findall(r"\w+", members)))
        if module in files and module != importer and not may_import(importer, module)
    ]
    assert forbidden == [], "move the helper into tests/support/"


@pytest.mark.parametrize(
    ("importer", "module", "is_allowed"),
    [
        ("unit.router.core.pools.test_pool", "support.core.story", True),
        ("unit.router.core.outcomes.test_streams", "unit.router.core.worker_replies", True),
        ("faults.simulation.simulator", "faults.simulation.checks.checkers", True),
        ("unit.router.core.pools.test_pool", "unit.router.core.outcomes.helper", False),
        ("unit.router.core.pools.test_pool", "unit.router.core.pools.test_routes", False),
        ("system.http.test_forms", "system.python.owner", False),
        ("support.cluster", "system.python.owner", False),
    ],
)
def test_the_rule_for_the_imports_of_tests(importer, module, is_allowed):
    assert may_import(f"tests.{importer}", f"tests.{module}") == is_allowed
