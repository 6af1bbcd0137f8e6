"""Import a web application, find out whether it is ASGI or WSGI, and make a handler of it."""

import inspect
from collections.abc import Callable
from functools import partial
from typing import Any

from balancer.worker.app.exchange import respond
from balancer.worker.app.wsgi import WsgiExchange
from balancer.worker.handler import Handler, collecting
from balancer.worker.loading.handler_import import UnknownHandler, import_object

App = Callable[..., Any]


def import_app(spec: str) -> App:
    """Import the application ``module:attribute``. Call it first if it is a factory, a function
    that needs no arguments. Raise UnknownHandler if the result is no application."""
    try:
        app: App = import_object(spec)
    except UnknownHandler as error:
        if not isinstance(error.__cause__, AttributeError) or not spec.endswith(":application"):
            raise
        module = spec.partition(":")[0]
        text = f"{module} has no attribute 'application': write its name, like {module}:app"
        raise UnknownHandler(text) from error
    if _is_factory(app):
        app = app()
    if not callable(app) or not (_takes(app, 2) or _takes(app, 3)):
        raise UnknownHandler(
            f"{spec} is neither an ASGI nor a WSGI application: name the object of your framework, "
            "or a function without parameters that returns it; to serve a plain function, leave "
            "out --app"
        )
    return app


def load_app(app: App, max_body_bytes: int, stop_grace_s: float) -> Handler:
    """Start the application, and return the handler that passes HTTP requests to it."""
    is_asgi, close = _is_asgi(app), None
    begin: Callable[[Any], Any] = partial(WsgiExchange, app)
    if is_asgi:
        from balancer.worker.app.asgi import AsgiServer  # It takes 50 ms to import asyncio.

        server = AsgiServer(app, stop_grace_s)
        begin, close = server.begin, server.close
    call = partial(respond, begin, max_body_bytes)
    handler = Handler(collecting(call), close, uses_event_loop=is_asgi)
    handler.begin_stream = call
    return handler


def _is_factory(target: Any) -> bool:
    """Return True if the target takes no arguments, and does not just pass on any."""
    if not inspect.isroutine(target) or not _takes(target, 0):
        return False
    parameters = inspect.signature(target).parameters.values()
    return all(one.kind is not one.VAR_POSITIONAL for one in parameters)


def _is_asgi(app: App) -> bool:
    is_async = any(map(inspect.iscoroutinefunction, (app, type(app).__call__)))
    return is_async or not _takes(app, 2)


def _takes(function: App, count: int) -> bool:
    try:
        inspect.signature(function).bind(*[None] * count)
    except TypeError:
        return False
    except ValueError:  # written in C, without a signature
        return count > 0
    return True
