"""The name by which a worker process imports a handler of the program."""

import functools
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType
from unittest.mock import Mock

import pytest

from balancer.embedded.handler_names import name_of
from balancer.system.process.running_program import check_identity


class Jobs:
    def resize(self, request): ...


class Base:
    @classmethod
    def create(cls, request): ...


class Derived(Base): ...


def price(count): ...


first_price = price


def price(count):
    return 10 * count


@functools.wraps(price)
def with_tax(count):
    return 1.25 * price(count)


@pytest.mark.parametrize("handler", [with_tax, functools.cache(price), first_price, Derived.create])
def test_a_handler_whose_name_stands_for_other_code_is_refused(handler):
    with pytest.raises(ValueError, match="is another object"):
        check_identity(handler)


def test_a_cluster_refuses_a_wrapper_but_not_a_mocked_function(monkeypatch):
    with pytest.raises(ValueError, match="is another object"):
        name_of(with_tax)
    original = price
    monkeypatch.setattr(sys.modules[__name__], "price", Mock())
    assert name_of(original) == f"{__name__}:price"


def test_a_handler_is_named_by_its_module_and_its_path():
    assert name_of(Jobs) == f"{__name__}:Jobs"
    assert name_of(Jobs.resize) == f"{__name__}:Jobs.resize"
    assert name_of("jobs:resize") == "jobs:resize"


@pytest.mark.parametrize(
    ("handler", "fix"), [(Jobs(), "pass the class Jobs"), (lambda _: 1, "define a function")]
)
def test_a_handler_without_a_name_is_refused_with_the_fix(handler, fix):
    with pytest.raises(ValueError, match=fix):
        name_of(handler)


def test_a_handler_of_the_script_is_named_by_its_file_or_its_module(monkeypatch, tmp_path):
    main = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", main)
    handler = type("Jobs", (), {"__module__": "__main__"})
    with pytest.raises(ValueError, match="from a prompt, a notebook"):
        name_of(handler)
    (script := tmp_path / "script.py").touch()
    main.__file__ = str(script)
    assert name_of(handler) == "script:Jobs"
    main.__spec__ = ModuleSpec("project.script", None)
    assert name_of(handler) == "project.script:Jobs"
