"""Which handlers never return a value, by their code."""

import ast
import asyncio
import dis
import functools
import inspect
import operator
import subprocess
import sys
from collections.abc import Callable, Iterator
from importlib import import_module
from types import CellType, CodeType, FunctionType
from typing import Any
from xmlrpc.client import ServerProxy

import pytest

from balancer.worker.loading.return_statements import is_async, never_returns_a_value

log: list[Any] = []


def implicit(request: Any) -> None:
    log.append(request)


def explicit(request: Any) -> None:
    if request:
        return None
    with open("/dev/null") as file:
        for _ in file:
            return
    try:
        return None
    finally:
        log.append(request)


def with_functions_inside(request: Any) -> None:
    def inside() -> int:
        return 1

    log.append([inside() for _ in range(3)] or (lambda: 2))


def sometimes(request: Any) -> Any:
    if not request:
        return None
    return request


def a_choice(request: Any) -> Any:
    return None if request else 1


def a_part(request: Any) -> Any:
    return request and None


def a_call(request: Any) -> Any:
    return log.append(request)


def a_constant(request: Any) -> Any:
    if request:
        return 0
    return None


def a_generator(request: Any) -> Any:
    yield request


async def async_implicit(request: Any) -> None:
    async with asyncio.timeout(1):
        async for _ in log[0]:
            log.append(await log[1])


async def async_sometimes(request: Any) -> Any:
    async with asyncio.timeout(1):
        return await log[1] if request else None


async def an_async_generator(request: Any) -> Any:
    yield request


def only_an_error(request: Any) -> None:
    raise NotImplementedError


def decorated(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    @functools.wraps(function)
    def wrapper(request: Any) -> Any:
        return function(request)

    return wrapper


def undecorated(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda request: function(request)


class Both:
    """Calls return nothing, ``method`` does."""

    def __call__(self, request: Any) -> None:
        log.append(request)

    def method(self, request: Any) -> Any:
        return request

    def batch(self, requests: list[Any]) -> None:
        log.extend(requests)

    @classmethod
    def of_class(cls, request: Any) -> None:
        log.append(request)

    @staticmethod
    def static(request: Any) -> None:
        log.append(request)


class CallIsDecorated:
    __call__ = functools.lru_cache(implicit)


class DispatchesMethods:
    @functools.singledispatchmethod
    def __call__(self, request: Any) -> Any:
        raise NotImplementedError

    @__call__.register
    def _(self, request: int) -> Any:
        return request


def dispatched(*functions: Callable[[Any], Any]) -> Callable[[Any], Any]:
    first, *others = functions
    dispatcher = functools.singledispatch(first)
    for kind, function in zip((int, str), others, strict=False):
        dispatcher.register(kind)(function)
    return dispatcher


class WrapsItself:
    def __init__(self) -> None:
        self.__wrapped__ = self

    def __call__(self, request: Any) -> None: ...


def forgets_to_return(function: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(function)
    def wrapper(request: Any) -> None:
        function(request)

    return wrapper


NEVER: dict[str, Callable[..., Any]] = {
    "implicit": implicit,
    "explicit": explicit,
    "functions inside": with_functions_inside,
    "async def": async_implicit,
    "lambda": lambda request: None,
    "an instance": Both(),
    "a bound method": Both().batch,
    "a class method": Both.of_class,
    "a static method": Both().static,
    "partial": functools.partial(explicit),
    "wraps": decorated(decorated(implicit)),
    "a decorator that drops the result": forgets_to_return(sometimes),
    "lru_cache": functools.lru_cache(implicit),
    "lru_cache as a method": CallIsDecorated(),
    "singledispatch": dispatched(implicit, explicit),
    "singledispatch with a default that raises": dispatched(only_an_error, explicit),
    "all together": functools.partial(decorated(functools.lru_cache(Both().batch))),
}
MAYBE: dict[str, Callable[..., Any]] = {
    "sometimes": sometimes,
    "a choice": a_choice,
    "a part": a_part,
    "a call": a_call,
    "a constant": a_constant,
    "a generator": a_generator,
    "async def": async_sometimes,
    "an async generator": an_async_generator,
    "only an error": only_an_error,
    "C code": print,
    "a C object": operator.itemgetter(0),
    "a C method": log.append,
    "a class": functools.partial(Both),
    "a method": Both().method,
    "wraps": decorated(sometimes),
    "a decorator without wraps": undecorated(implicit),
    "singledispatch": dispatched(implicit, explicit, sometimes),
    "singledispatchmethod": DispatchesMethods(),
    "a proxy with every attribute": ServerProxy("http://127.0.0.1:1"),
    "what wraps itself": WrapsItself(),
}


@pytest.mark.parametrize("name", NEVER)
def test_a_function_that_never_returns_a_value_is_recognized(name: str) -> None:
    assert never_returns_a_value(NEVER[name])


@pytest.mark.parametrize("name", MAYBE)
def test_a_function_that_may_return_a_value_is_recognized(name: str) -> None:
    assert not never_returns_a_value(MAYBE[name])


def test_an_async_function_is_found_inside_what_wraps_it() -> None:
    for call in (async_sometimes, decorated(async_sometimes), functools.partial(async_implicit)):
        assert is_async(call)
    assert not any(map(is_async, [sometimes, print, WrapsItself(), None, an_async_generator]))


def test_no_source_is_needed() -> None:
    code = (
        "from balancer.worker.loading.return_statements import never_returns_a_value as never\n"
        "def f(request): print(request)\n"
        "def g(request): return request\n"
        "assert never(f) and not never(g)"
    )
    subprocess.run([sys.executable, "-OO", "-c", code], check=True)


def functions_in(code: CodeType) -> Iterator[CodeType]:
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from (inner, *functions_in(inner))


def has_value_in_source(node: ast.AST) -> bool:
    """Return True if the function yields, or has a return statement with more than ``None``."""
    for child in ast.iter_child_nodes(node):
        match child:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.Lambda():
                continue
            case ast.Return(value=None | ast.Constant(value=None)):
                continue
            case ast.Return() | ast.Yield() | ast.YieldFrom():
                return True
        if has_value_in_source(child):
            return True
    return False


def readings(source: str) -> Iterator[tuple[str, bool, bool]]:
    """Yield each function's name, and whether it never returns a value by its bytecode and by its
    source. Functions that may end only by an exception or not at all are left out."""
    tree = ast.parse(source)
    codes = {(c.co_name, c.co_firstlineno): c for c in functions_in(compile(tree, "", "exec"))}
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            code = codes.get((node.name, [*node.decorator_list, node][0].lineno))
            if code and any(one.opname in RETURNS for one in dis.get_instructions(code)):
                function = FunctionType(code, {}, closure=(CellType(),) * len(code.co_freevars))
                yield node.name, never_returns_a_value(function), not has_value_in_source(node)


RETURNS = {"RETURN_VALUE", "RETURN_CONST"}


@pytest.mark.slow
@pytest.mark.parametrize("module", ["asyncio.base_events", "logging", "tarfile"])
def test_the_bytecode_of_real_functions_is_read_as_their_source_says(module: str) -> None:
    found = list(readings(inspect.getsource(import_module(module))))
    assert {by_source for _, _, by_source in found} == {True, False}
    assert [name for name, by_code, by_source in found if by_code != by_source] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [
        "opname=one.opname.replace('RETURN', 'LEAVE')",
        "opname='LOAD' if 'LOAD' in one.opname else one.opname, argrepr=''",
        "argrepr=str(one.offset)",
    ],
)
def test_bytecode_that_cannot_be_read_stops_with_the_name_of_the_python(change: str) -> None:
    code = (
        "import dis, balancer\n"
        "usual = dis.get_instructions\n"
        f"dis.get_instructions = lambda code: (one._replace({change}) for one in usual(code))\n"
        "balancer.Cluster('json:loads', workers=0).close()"
    )
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    assert f"this Python (cpython {sys.version.split()[0]}): its bytecode" in ended.stderr
