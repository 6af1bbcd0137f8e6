"""Whether an object is an ASGI or a WSGI application, and the errors if it is neither."""

import asyncio

import pytest

from balancer.worker.app import loading
from balancer.worker.app.loading import import_app
from balancer.worker.loading.handler_import import UnknownHandler, import_handler
from tests.unit.worker.app.in_process import (
    asgi_of,
    wsgi_of,
)


@pytest.mark.parametrize(
    ("app", "is_asgi"),
    [
        (wsgi_of([], []), False),
        (lambda *arguments: [], False),
        (asgi_of(), True),
        (lambda scope, receive, send: asyncio.sleep(0), True),
    ],
)
def test_the_kind_of_an_application_follows_from_its_signature(app, is_asgi, monkeypatch):
    monkeypatch.setattr(loading, "found", app, raising=False)
    assert import_app(f"{loading.__name__}:found") is app
    assert loading._is_asgi(app) == is_asgi


@pytest.mark.parametrize("spec", ["workers.demo:echo", "os:sep", "os:getpid"])
def test_an_object_that_is_neither_asgi_nor_wsgi_is_refused(spec):
    with pytest.raises(UnknownHandler, match="neither an ASGI nor a WSGI application"):
        import_app(spec)


def test_a_module_without_the_usual_name_is_told_to_give_one():
    with pytest.raises(
        UnknownHandler, match=("add the name of your application object, like os:app")
    ):
        import_app("os:application")


@pytest.mark.parametrize(
    "spec", ["wsgiref.simple_server:demo_app", "tests.support.handlers.bare_apps:asgi"]
)
def test_an_application_is_not_taken_for_a_function_with_several_parameters(spec):
    with pytest.raises(UnknownHandler, match=f"write --app {spec}"):
        import_handler(spec)
