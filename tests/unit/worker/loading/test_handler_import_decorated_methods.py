"""Decorated methods serve a route with ``@task``, and are named at the start without it."""

from functools import lru_cache, partial, partialmethod, singledispatchmethod, wraps

import pytest

from balancer import BadRequest, Cluster, task
from balancer.worker.handler import load
from balancer.worker.loading.handler_import import UnknownHandler


def wrapped(function):
    return wraps(function)(lambda *args, **kwargs: function(*args, **kwargs))


class Descriptor:
    def __init__(self, function):
        self.function = function

    def __call__(self, *args):
        return self.function(*args)

    def __get__(self, instance, owner):
        return partial(self.function, instance)


IN_ANY_ORDER = [wrapped, lru_cache, staticmethod, classmethod]


def upper_for(decorator):
    if decorator is staticmethod:
        return lambda text: text.upper()
    return lambda self, text: text.upper()


def clean(self, text):
    return "helper"


@pytest.fixture
def define(monkeypatch):
    def define(**methods):
        monkeypatch.setitem(globals(), "Model", type("Model", (), methods))
        return f"{__name__}:Model"

    return define


@pytest.mark.parametrize(
    "decorator", [*IN_ANY_ORDER, Descriptor, partialmethod, singledispatchmethod]
)
def test_an_unserved_method_is_named_and_the_advice_serves_it(define, decorator, capsys):
    predict = decorator(upper_for(decorator))
    with pytest.raises(UnknownHandler, match=r"Model\.predict serves no route: to serve a"):
        load(define(predict=predict))
    with Cluster(define(predict=predict, clean=clean), workers=0) as cluster:
        with pytest.raises(BadRequest, match="give the served method @task"):
            cluster.call("a")
        assert cluster.call.clean("a") == "helper"
        assert cluster.send("a", route="predict").status == 404
    note = capsys.readouterr().err
    assert (
        "Model.predict serves no route: to serve a method, write @task as its top decorator"
    ) in note

    spec = define(predict=task(retries=0)(predict), _clean=clean)
    with Cluster(spec, workers=0) as cluster:
        assert cluster.call("a") == cluster.function("predict")("a") == "A"
    assert load(spec).methods["predict"].limits.retries == 0
    assert capsys.readouterr().err == ""


@pytest.mark.needs("pydantic")
@pytest.mark.parametrize("is_above", [True, False])
@pytest.mark.parametrize("decorator", IN_ANY_ORDER)
def test_the_options_of_a_task_hold_in_either_order(define, decorator, is_above):
    def static(first: int, second: int = 0):
        return first + second

    def method(self, first: int, second: int = 0):
        return first + second

    add = static if decorator is staticmethod else method
    mark = task(try_timeout=9, retries=0, unpack=True, validate=True)
    spec = define(add=mark(decorator(add)) if is_above else decorator(mark(add)))
    assert load(spec).methods["add"].limits == (9, 0)
    with Cluster(spec, workers=0) as cluster:
        assert cluster.call({"first": "1", "second": "2"}) == 3


def test_properties_and_methods_without_parameters_are_not_named(define, capsys):
    load(define(clean=clean, size=property(len), reset=wrapped(lambda self: 1), kind=dict))
    assert capsys.readouterr().err == ""
