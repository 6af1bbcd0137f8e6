"""Find the globals that the script may have changed since the part that workers import.

A function that is sent by value sees the program's globals. So must the script's functions and
classes that it uses, although the worker has imported them. Sending all their globals would send
each model and cache with each call, so the script's text decides which ones are sent.
"""

import ast
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from itertools import product
from typing import Any

from balancer.executor.pickles.initializer_globals import InitializerGlobals
from balancer.executor.pickles.pickling import Deferred, digest, generator_of
from balancer.executor.pickles.used_globals import Key, UsedGlobals, variables_of_owner
from balancer.executor.pickles.worker_globals import NOT_SENT, ArrivedInScript, Withheld
from balancer.system.used_names import asks_for_name


class ScriptGlobals:
    """What the text of a script says about its globals."""

    def __init__(self, script: ast.Module) -> None:
        self._changes: dict[str, set[str]] = defaultdict(set)
        """What each function and class changes, and under "" what the main block does."""
        for node in script.body:
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
                self._changes[node.name].update(_changes_in(node, is_main_block=False))
            elif asks_for_name(node):
                self._changes[""].update(_changes_in(node, is_main_block=True))
        self._anywhere = set[str]().union(*self._changes.values())
        self._candidates_for = cache(self._candidates)

    def changed_for(self, definition: Any) -> dict[Key, bool]:
        """Return the changed globals that a definition uses, and whether each is assigned anew."""
        keys = {}
        for (owner, name), mark, changes in self._candidates_for(definition):
            variables = variables_of_owner(owner)
            # None is how a global waits for the call that loads it.
            if name in variables and (mark in changes or variables[name] is not None):
                keys[owner, name] = f"{mark}=" in changes
        return keys

    def _candidates(self, definition: Any) -> list[tuple[Key, str, set[str]]]:
        used = UsedGlobals([definition], follows_contents=True)
        # What the call's own code stores in a global, such as a cache, is the worker's business.
        others = (one for scope, one in self._changes.items() if scope not in used.definitions)
        changes, found = set[str]().union(*others), []
        assigned = [mark[1:-1] for mark in self._anywhere if mark[0] == "." and mark[-1] == "="]
        classes = [one for one in used.homes if isinstance(one, type)]
        for owner, name in {*used.before, *product(classes, assigned)}:
            if isinstance(owner, type):
                module, mark, holder = owner.__module__, f".{name}", owner.__name__
            else:
                module, mark, holder = owner, name, "globals"
            if module == "__main__" and ({mark, holder} & changes or f"{mark}=" in self._anywhere):
                found.append(((owner, name), mark, changes))
        return found

    def values_of(self, keys: dict[Key, bool], initial: InitializerGlobals) -> list[Deferred]:
        """Return what gives the worker the present values of these globals, for each owner."""
        found: dict[Any, dict[str, Any]] = defaultdict(dict)
        for (owner, name), is_assigned in keys.items():
            if generator_of(value := variables_of_owner(owner)[name]) is None and digest(value):
                found[owner][name] = value
            elif is_assigned:
                found[owner][name] = Withheld(NOT_SENT.format(name))
        return [
            Deferred(ArrivedInScript, owner, values, initial.changes(owner, values))
            for owner, values in found.items()
        ]


def _changes_in(node: ast.AST, is_main_block: bool) -> Iterator[str]:
    """Yield "name" for each global and ".name" for each attribute that code may change. If it
    assigns one, also yield that with "=" after it."""
    for one in ast.walk(node):
        match one:
            case ast.Global(names):
                yield from (name + end for name in names for end in ("", "="))
            case (
                ast.Name(name, ast.Store())
                | ast.FunctionDef(name)
                | ast.ClassDef(name)
                | ast.alias(asname=str(name))
                | ast.alias(name)
            ) if is_main_block:
                yield from (name, f"{name}=")
            case ast.Attribute(holder, name, ast.Store()) if ast.unparse(holder) != "self":
                yield from (*_names_along(one), f".{name}=")
            case ast.Subscript(holder, _, ast.Store() | ast.Del()):
                yield from _names_along(holder)
            case ast.Expr(ast.Call(function, arguments)) if ast.unparse(function) != "print":
                # A call whose result is dropped is made for its effect.
                yield from _names_along(getattr(function, "value", None))
                yield from (given.id for given in arguments if isinstance(given, ast.Name))


def _names_along(target: ast.AST | None) -> Iterator[str]:
    """Yield the parts of a target such as ``shop.prices[name]``."""
    while isinstance(target, ast.Attribute | ast.Subscript):
        if isinstance(target, ast.Attribute):
            yield f".{target.attr}"
        target = target.value
    if isinstance(target, ast.Name):
        yield target.id
    elif target and ast.unparse(target) == "globals()":
        yield "globals"
