"""Compare a log of reached functions with the functions that the product has."""

import ast
import tomllib
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

PACKAGES = ("balancer", "workers")
OTHER_STEPS = "tests/tools/reached/other_steps.toml"

Function = ast.FunctionDef | ast.AsyncFunctionDef


def compare(project: Path, log: Path) -> int:
    """Print each function that is unreached or wrongly listed. Return the exit code."""
    is_reached = _functions(project, log)
    by_step = tomllib.loads((project / OTHER_STEPS).read_text(encoding="utf-8"))
    listed = {name for names in by_step.values() for name in names}
    reached = {name for name in is_reached if is_reached[name]}
    problems = {
        f"not reached; test it, delete it, or list it in {OTHER_STEPS}": (
            is_reached.keys() - reached - listed
        ),
        f"reached; remove it from {OTHER_STEPS}": listed & reached,
        f"gone; remove it from {OTHER_STEPS}": listed - is_reached.keys(),
    }
    for problem, names in problems.items():
        if names:
            print(f"{problem}:", *sorted(names), sep="\n    ")
    print(f"{len(is_reached)} functions, {len(reached)} reached, {len(listed)} listed")
    return int(any(problems.values()))


def _functions(project: Path, log: Path) -> dict[str, bool]:
    """Return for each function of the product whether the log has it.

    The name identifies a function, so a log stays valid when lines move. Only functions that share
    a name, such as a getter and its setter, are told apart by their lines. They are called
    ``name#1``, ``name#2`` and so on.
    """
    records = set(log.read_text(encoding="utf-8").splitlines())
    recorded_names = {record.rpartition(":")[0] for record in records}
    is_reached = {}
    for name, lines in _first_lines(project).items():
        if len(lines) == 1:
            is_reached[name] = name in recorded_names
        else:
            for number, line in enumerate(lines, 1):
                is_reached[f"{name}#{number}"] = f"{name}:{line}" in records
    return is_reached


def _first_lines(project: Path) -> dict[str, list[int]]:
    """Return the lines at which the functions of each name begin, with their decorators."""
    lines = defaultdict(list)
    for package in PACKAGES:
        for path in (project / package).rglob("*.py"):
            module = ".".join(path.relative_to(project).with_suffix("").parts)
            for name, function in _definitions(ast.parse(path.read_bytes()), f"{module}:"):
                if _has_body(function):
                    lines[name].append([*function.decorator_list, function][0].lineno)
    return lines


def _definitions(node: ast.AST, prefix: str) -> Iterator[tuple[str, Function]]:
    """Yield all functions within the node, with their qualified names."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, Function):
            yield prefix + child.name, child
        is_scope = isinstance(child, Function | ast.ClassDef)
        yield from _definitions(child, f"{prefix}{child.name}." if is_scope else prefix)


def _has_body(function: Function) -> bool:
    """Return False for a function with only a docstring or ``...``, such as an abstract method."""
    return not all(
        isinstance(one, ast.Expr) and isinstance(one.value, ast.Constant) for one in function.body
    )
