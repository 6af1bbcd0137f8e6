"""Find the globals of the script that may have changed since the part that workers import.

A function that is sent by value sees the program's globals. So must the script's functions and
classes that it uses, although the worker has imported them. Sending all their globals would send
each model with each call. So a call brings their outlines, which the worker compares with those of
its import. The script's text only rules out what no code can have changed, because a value such as
a worker's number differs between processes by itself.
"""

import ast
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from itertools import product
from typing import Any

from balancer.executor.pickles.initializer_globals import InitializerGlobals
from balancer.executor.pickles.outlines import outline_of
from balancer.executor.pickles.pickling import Deferred, digest, generator_of
from balancer.executor.pickles.used_globals import IMMUTABLE, Key, UsedGlobals, variables_of_owner
from balancer.executor.pickles.worker_globals import NOT_SENT, ArrivedInScript, Unsent
from balancer.system.used_names import asks_for_name


class ScriptGlobals:
    """What the text of a script says about its globals."""

    def __init__(self, script: ast.Module) -> None:
        self._named: dict[str, set[str]] = defaultdict(set)
        """The names in each function, and under "" those in the classes and the main block."""
        self._filled: dict[str, set[str]] = defaultdict(set)
        """The globals in which each function stores items."""
        self._assigned = {*_assigned_in(script, is_main_block=False)}
        self._assigned_in_main: set[str] = set()
        for node in script.body:
            names = (one.id for one in ast.walk(node) if isinstance(one, ast.Name))
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                self._named[node.name].update(names)
                self._filled[node.name].update(_filled_in(node))
            elif isinstance(node, ast.ClassDef):  # The program may call any of its methods.
                self._named[""].update(names)
            elif asks_for_name(node):
                self._named[""].update(names)
                self._assigned_in_main.update(_assigned_in(node, is_main_block=True))
        self._assigned |= self._assigned_in_main
        self.keys_for = cache(self._keys_for)

    def _keys_for(self, definition: Any) -> dict[Key, bool]:
        """Return the globals to compare for a definition, and whether its own code fills each."""
        used = UsedGlobals([definition], follows_contents=True)
        named = set[str]().union(*(v for k, v in self._named.items() if k not in used.definitions))
        filled = set[str]().union(*(self._filled[scope] for scope in used.definitions))
        classes = [one for one in used.homes if isinstance(one, type)]
        attributes = [name[1:] for name in self._assigned if name[0] == "."]
        keys = {}
        # A class may get a further attribute after this first call.
        for (owner, name), value in (
            dict.fromkeys(product(classes, attributes)) | used.before
        ).items():
            if isinstance(owner, type):
                module, marks, holder = owner.__module__, {f".{name}", ".*"}, owner.__name__
            else:
                module, marks, holder = owner, {name, "*"}, name
            is_mutable = not issubclass(type(value), IMMUTABLE)
            if module == "__main__" and (
                marks & self._assigned or (is_mutable and holder in named)
            ):
                keys[owner, name] = (owner, name) in used.stored_by_code or name in filled
        return keys

    def values_of(self, keys: dict[Key, bool], initial: InitializerGlobals) -> list[Deferred]:
        """Return what gives the worker the present values of these globals, for each owner."""
        found: dict[Any, dict[str, Any]] = defaultdict(dict)
        for (owner, name), is_filled_by_call in keys.items():
            outline, is_whole = outline_of(value := variables_of_owner(owner)[name])
            change = initial.change_by_outline((owner, name), value, outline)
            # An outline cannot tell one array from another.
            is_new = not is_whole and owner == "__main__" and name in self._assigned_in_main
            if is_filled_by_call and not is_whole:
                continue  # The worker loads or fills its own, as a model or a cache.
            if not (is_whole or (is_new and generator_of(value) is None and digest(value))):
                value = Unsent(NOT_SENT.format(name))
            found[owner][name] = value, outline, is_new, change
        return [Deferred(ArrivedInScript, owner, sent) for owner, sent in found.items()]


def _filled_in(function: ast.AST) -> Iterator[str]:
    for one in ast.walk(function):
        match one:
            case ast.Subscript(ast.Name(name), _, ast.Store()):
                yield name


def _assigned_in(node: ast.AST, is_main_block: bool) -> Iterator[str]:
    """Yield "name" for each global that code assigns, and ".name" for each attribute. "*"
    stands for a name that the text does not show."""
    for one in ast.walk(node):
        match one:
            case ast.Global(names):
                yield from names
            case ast.Name("setattr"):
                yield ".*"
            case ast.Subscript(ast.Call(ast.Name("globals")), _, ast.Store()) | ast.Attribute(
                ast.Call(ast.Name("globals")), "update"
            ):
                yield "*"
            case ast.Attribute(holder, name, ast.Store()) if ast.unparse(holder) != "self":
                yield f".{name}"
            case ast.Name(name, ast.Store()) | ast.FunctionDef(name) if is_main_block:
                yield name
