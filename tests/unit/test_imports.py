"""The rules for imports: the layers in ``imports.toml``, and what a process may load."""

import ast
from graphlib import TopologicalSorter
from pathlib import Path

import pytest
from importlinter.cli import lint_imports

from tests.unit.product_sources import LOADS_NEITHER, SOURCES, tree_of

ON_THE_PATH_OF_A_REQUEST = (
    "server",
    "net.zmq_socket",
    "net.unix_stream",
    "net.listener",
    "wire",
    "core",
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
    body = tree_of(module).body if module in SOURCES else []
    in_with = [one for node in body if isinstance(node, ast.With) for one in node.body]
    return imported_by(body + in_with)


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
    if lint_imports(str(contracts), no_cache=True, no_logo=True) != 0:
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
    inside -= {"balancer.core.core_state"}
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
    for module in SOURCES.keys() - {"balancer.executor.pickling"}:
        nodes = ast.walk(tree_of(module))
        names = {getattr(node, "id", None) or getattr(node, "attr", None) for node in nodes}
        assert names & RUNS_WHAT_A_PEER_SENDS == set(), module
