"""The architecture as tables: which folder imports which, and the house rules that a test can see.

A module's group is its folder in ``balancer/``; a module beside the folders is a group by itself. A
new arrow in MAY_USE or a new name in USED_BY is a decision.
"""

import ast
import re
import subprocess
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]

MAY_USE = {
    "run_cluster": "cli",
    "import_names": "cli, balancer",
    "workers": "worker",
    "cli": """keys,
        bench, launcher, top, config, control, command_name, printable_text, descriptor_limit,
        supported_systems""",
    "remote_worker": "curve_gateway, server, worker, launcher, keys, wire, parent_death",
    "curve_gateway": """server, launcher, control, keys, zmq_socket, wire, descriptor_limit,
        parent_death""",
    "dask_engine": "launcher, config, control, parent_death",
    "http_gateway": "client, errors, control, core, wire, units, web",
    "bench": "client, config, control, wire, printable_text, histogram, units",
    "balancer": "values, client, embedded, errors, worker",
    "joblib_backend": "embedded",
    "embedded": """values, client, launcher, worker, config, control, core, errors, wire,
        supported_systems""",
    "client": """keys, values, errors, wire, zmq_socket, printable_text, units, saved_text,
        supported_systems""",
    "server": """config, control, core, wire, unix_stream, zmq_socket, histogram, memory_allocator,
        parent_death, descriptor_limit, keys""",
    "worker": """keys, values, wire, unix_stream, handler_exceptions, memory_allocator,
        parent_death, zmq_socket""",
    "dashboard": "web, control, core, chart_points, histogram, printable_text, parent_death",
    "launcher": """keys, web, config, control, command_name, printable_text, parent_death,
        descriptor_limit""",
    "web": "keys, control, parent_death",
    "top": "control, chart_points, command_name, printable_text",
    "config": "keys, core, units, saved_text",
    "keys": "zmq_socket, command_name",
    "control": "command_name, printable_text",
    "values": "wire",
    "errors": "wire, handler_exceptions",
    "zmq_socket": "wire",
    "unix_stream": "wire",
    "chart_points": "histogram",
    "wire": "core, printable_text",
    "core": "",
    "command_name": "",
    "printable_text": "",
    "handler_exceptions": "",
    "histogram": "",
    "memory_allocator": "",
    "parent_death": "",
    "units": "",
    "descriptor_limit": "",
    "saved_text": "",
    "supported_systems": "",
}
"""Beside its own group. Each uses only what stands below it."""

CORE_MAY_USE = {
    *("collections", "collections.abc", "dataclasses", "enum", "heapq", "itertools", "operator"),
    *("bisect", "functools", "_blake2", "typing"),
}
"""No clock, no dice, no socket, no file, no log: the core is told everything."""

USED_BY = {
    "msgpack": """
        balancer.wire.client_request balancer.wire.reply_encoding balancer.wire.worker_messages
        balancer.wire.worker_reply balancer.wire.encoding""",
    "zmq": """
        balancer.keys.curve balancer.keys.self_test balancer.curve_gateway.__main__
        balancer.curve_gateway.curve_router balancer.curve_gateway.handshake
        balancer.server.transport balancer.server.worker_links balancer.server.worker_link
        balancer.server.stream_link balancer.server.worker_socket balancer.zmq_socket
        balancer.client.dealer balancer.client.dialer balancer.client.sockets
        balancer.worker.__main__ balancer.worker.rep_socket balancer.worker.refusal_log
        balancer.worker.router_socket balancer.worker.keyed_server
        balancer.server.keyed_link""",
    "_socket": "balancer.unix_stream balancer.worker.inbox",
    "asyncio": """
        balancer.dask_engine.__main__ balancer.dask_engine.agent balancer.dask_engine.engine
        balancer.dask_engine.host balancer.dask_engine.launcher_link
        balancer.dask_engine.scheduler_watch
        balancer.client.asyncio_connection balancer.client.async_map
        balancer.dashboard.web_server balancer.dashboard.live_state
        balancer.dashboard.cluster_watcher balancer.dashboard.event_stream
        balancer.web.server_process balancer.web.connection_limits balancer.web.joined_writes
        balancer.http_gateway.gateway balancer.http_gateway.disconnects
        balancer.http_gateway.cluster_clients balancer.http_gateway.cluster_paths
        balancer.http_gateway.direct_connections balancer.web.tls_acceptor balancer.web.token_guard
        balancer.worker.event_loop""",
    "starlette": """
        balancer.dashboard.routes balancer.dashboard.worker_actions balancer.dashboard.admin_token
        balancer.web.cross_site_guard balancer.web.connection_limits balancer.web.token_guard
        balancer.http_gateway.gateway balancer.http_gateway.application
        balancer.http_gateway.documentation balancer.http_gateway.json_responses
        balancer.http_gateway.replies balancer.http_gateway.disconnects
        balancer.http_gateway.piece_response
        balancer.http_gateway.request_body balancer.http_gateway.request_options""",
    "uvicorn": "balancer.web.connection_limits",
    "prometheus_client": "balancer.dashboard.routes balancer.dashboard.metrics",
    "rich": """
        balancer.top.app balancer.top.layout balancer.top.header balancer.top.worker_table
        balancer.top.footer balancer.top.styled_text""",
    "watchfiles": "balancer.launcher.saved_files",
    "tomllib": "balancer.config.file_and_environment",
    "subprocess": """
        balancer.embedded.launcher_process balancer.launcher.child_process
        balancer.remote_worker.worker_process""",
    "importlib": """
        balancer.worker.project_modules balancer.worker.handler_import balancer.cli.main
        balancer.cli.compiled_check balancer.launcher.run_module
        balancer.launcher.saved_files balancer.launcher.source_watcher
        balancer.import_names._failover_cluster""",
    "multiprocessing": """
        balancer.embedded.executor balancer.embedded.call_runner balancer.embedded.worker_starts
        balancer.embedded.pickled_calls""",
    "concurrent": """
        balancer.embedded.executor balancer.embedded.executor_errors balancer.embedded.call_runner
        balancer.embedded.executor_thread balancer.embedded.waiting_calls
        balancer.embedded.call_groups balancer.worker.event_loop
        balancer.client.submitted_calls balancer.client.guarded_callbacks
        balancer.joblib_backend""",
    "distributed": "balancer.dask_engine.host balancer.dask_engine.scheduler_watch",
    "logging": """
        balancer.dask_engine.__main__ balancer.client.dialer balancer.embedded.launcher_process""",
    "pickle": "balancer.embedded.pickled_calls",
    "cloudpickle": "balancer.embedded.functions_by_value",
    "joblib": "balancer.joblib_backend",
    "balancer.embedded.pickled_calls": """
        balancer.embedded.executor_thread balancer.embedded.call_sender
        balancer.embedded.call_runner balancer.embedded.pickle_files
        balancer.embedded.worker_starts""",
    "marshal": "",
    "shelve": "",
}
"""What only these modules may import, whatever the group."""

LOADS_NEITHER = {
    "balancer.embedded.executor": "balancer.config.cluster balancer.embedded.executor_thread",
    "balancer.embedded.cluster": "balancer.core.events",
    "run_cluster": "zmq msgpack asyncio rich",
    "balancer.launcher.launcher": "zmq msgpack asyncio",
    "balancer.worker.__main__": "asyncio tomllib dataclasses inspect balancer.core",
    "balancer.remote_worker.__main__": "zmq asyncio",
    "balancer.server.__main__": "asyncio tomllib",
    "balancer.dashboard.__main__": "starlette uvicorn httptools prometheus_client",
    "balancer.dashboard.web_server": "zmq msgpack tomllib workers",
    "balancer.http_gateway.__main__": "starlette uvicorn httptools zmq msgpack",
}
"""What a process must be able to start without: it costs time, or must not be forked."""

FORBIDDEN_NAMES = {"recv_pyobj", "send_pyobj", "pickle", "eval", "exec"}

TOP_LEVEL = {"README.md", "balancer", "pyproject.toml", "run_cluster.py", "tests", "workers"}


# --- reading the project -----------------------------------------------------------------------


def name_of(path: Path) -> str:
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


SOURCES = {
    name_of(path): path
    for path in sorted(
        [ROOT / "run_cluster.py", *ROOT.glob("balancer/**/*.py"), *ROOT.glob("workers/**/*.py")]
    )
}
TESTS = {name_of(path): path for path in sorted(ROOT.glob("tests/**/*.py"))}


def group_of(module: str) -> str:
    """The folder in ``balancer/``, or the module itself where it is in none."""
    package, _, rest = module.partition(".")
    return rest.partition(".")[0] if package == "balancer" and rest else package


GROUPS = {group: [name for name in SOURCES if group_of(name) == group] for group in MAY_USE}


@cache
def tree_of(path: Path) -> ast.Module:
    return ast.parse(path.read_text(encoding="utf-8"), str(path))


@cache
def imports_of(module: str, *, at_load: bool = False) -> set[str]:
    """What it imports anywhere, or what it imports when it is loaded; modules of ours by name."""
    nodes = ast.iter_child_nodes if at_load else ast.walk
    names: set[str] = set()
    for node in nodes(tree_of(SOURCES[module])):
        if isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{module} imports relative to itself"
            names |= {_module_in(node.module or "", alias.name) for alias in node.names}
    return names


def _module_in(package: str, name: str) -> str:
    return f"{package}.{name}" if f"{package}.{name}" in SOURCES else package


def loaded_by(module: str) -> set[str]:
    """All that is imported when the module is, in the end."""
    seen: set[str] = set()
    pending = [module]
    while pending:
        name = pending.pop()
        if name not in seen:
            seen.add(name)
            pending += imports_of(name, at_load=True) if name in SOURCES else ()
            pending += [name.rpartition(".")[0]] if "." in name else ()
    return seen


def is_within(name: str, package: str) -> bool:
    return name == package or name.startswith(f"{package}.")


# --- the tables --------------------------------------------------------------------------------


def test_every_folder_is_in_the_table() -> None:
    assert {group_of(module) for module in SOURCES} == set(MAY_USE)


def test_folders_import_only_what_the_table_says() -> None:
    used = {group: set() for group in MAY_USE}
    for module in SOURCES:
        others = {group_of(name) for name in imports_of(module) & SOURCES.keys()}
        used[group_of(module)] |= others - {group_of(module)}
    allowed = {group: set(re.split(r",\s*", names)) - {""} for group, names in MAY_USE.items()}
    assert used == allowed


def test_no_arrow_points_back_up() -> None:
    order = list(MAY_USE)
    for group, used in MAY_USE.items():
        for other in filter(None, re.split(r",\s*", used)):
            assert order.index(other) > order.index(group), f"{group} -> {other}"


def test_the_core_is_pure() -> None:
    used = {name: module for module in GROUPS["core"] for name in imports_of(module)}
    foreign = {name for name in used if not is_within(name, "balancer.core")} - CORE_MAY_USE
    assert {name: used[name] for name in foreign} == {}


@pytest.mark.parametrize("package", USED_BY)
def test_only_these_use_it(package: str) -> None:
    users = {m for m in SOURCES if any(is_within(name, package) for name in imports_of(m))}
    assert users == set(USED_BY[package].split())


@pytest.mark.parametrize("module", LOADS_NEITHER)
def test_a_process_starts_without(module: str) -> None:
    loaded = loaded_by(module)
    for package in LOADS_NEITHER[module].split():
        assert not any(is_within(name, package) for name in loaded), package


# --- house rules -------------------------------------------------------------------------------


def test_there_are_no_cycles() -> None:
    graph = {module: imports_of(module, at_load=True) & SOURCES.keys() for module in SOURCES}
    assert list(_cycle(graph)) == []


def _cycle(graph: Mapping[str, set[str]]) -> Iterator[str]:
    """The modules that load each other, and those that load these: what cannot be put in order."""
    left = dict(graph)
    while free := [module for module in left if not left[module] & left.keys()]:
        for module in free:
            del left[module]
    yield from left


def test_every_module_says_what_it_is_for() -> None:
    trees = {module: tree_of(path) for module, path in (SOURCES | TESTS).items()}
    silent = {module for module, tree in trees.items() if not ast.get_docstring(tree)}
    empty_packages = {module for module in TESTS if not trees[module].body}
    assert silent - empty_packages == set()


def test_no_name_that_runs_what_a_peer_sends() -> None:
    for module, path in SOURCES.items():
        if module in USED_BY["pickle"].split():
            continue
        nodes = list(ast.walk(tree_of(path)))
        names = {node.id for node in nodes if isinstance(node, ast.Name)}
        names |= {node.attr for node in nodes if isinstance(node, ast.Attribute)}
        assert names & FORBIDDEN_NAMES == set(), module


def test_the_top_level_is_what_it_is_meant_to_be() -> None:
    if not (ROOT / ".git").exists():
        pytest.skip("not a checkout")
    listing = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=30,
        check=True,
    )
    names = {line.split("/")[0] for line in listing.stdout.splitlines()}
    assert {name for name in names if not name.startswith(".")} == TOP_LEVEL


@pytest.mark.parametrize("group", ["server", "zmq_socket", "unix_stream", "wire", "core"])
def test_nothing_is_imported_in_the_middle_of_a_request(group: str) -> None:
    """It would take milliseconds from everybody, and a descriptor, of which there may be none."""
    late = {
        module: imports_of(module) - imports_of(module, at_load=True) for module in GROUPS[group]
    }
    assert {module: names for module, names in late.items() if names} == {}
