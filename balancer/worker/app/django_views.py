"""Import the URLs of a Django project, and with them its views, when the worker starts.

Django would import them at the first request. A worker or a template with the old code would then
read the views of a later deploy from the disk, even of a deploy that has failed.

A failed import does not end the worker, because Django tries again at each request. But the worker
reports the error, and the launcher then lets it replace no worker whose views have loaded. The only
exception is an error that may pass by itself, such as that of a database which is down.
"""

import errno
import gc
import sys
from contextlib import suppress
from copy import copy
from importlib import import_module
from typing import Any

from balancer.errors.mistakes import HERE, UNCLEAR, kind_of_mistake
from balancer.worker.logs.error_log import log_error
from balancer.worker.logs.exception_text import describe, format_traceback

_HANDLERS = "django.core.handlers.base"
_PASSING_CLASSES = (
    *("DatabaseError", "InterfaceError", "ObjectDoesNotExist"),
    *("ConnectionError", "ConnectError", "gaierror", "ClusterError"),
    *("TimeoutError", "Timeout", "MemoryError"),
)
"""How the names of the errors end that may pass. Each library has classes of its own for them."""
_PASSING_ERRNOS = {
    *(errno.EAGAIN, errno.EBUSY, errno.EADDRINUSE),
    *(errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ENOMEM),
}
_failure: dict[str, str] = {}
"""The fields of the report about views that have not loaded. Its "mistake" is empty if the error
may pass. A forked worker inherits the fields from its template."""


def import_views(app: object) -> None:
    """Import the views, if this is a Django project."""
    if _HANDLERS not in sys.modules or not sys.modules["django.apps"].apps.ready:
        return
    if not isinstance(urls := _name_of_urls(), str):
        return
    try:
        _import(urls)
    except Exception as error:
        log_error(f"the import of {urls} has failed; each request repeats it", error)
        if _serves_django(app):
            kind = kind_of_mistake(error) or ("" if may_pass(error) else UNCLEAR)
            # A project whose middleware chooses the URLs of each request needs no such module.
            if isinstance(error, ModuleNotFoundError) and f"{urls}.".startswith(f"{error.name}."):
                kind = HERE
            _failure.update(mistake=kind, error=describe(error), traceback=format_traceback(error))


def report_on_views() -> dict[str, str]:
    """Return the fields about views that have not loaded, for the report that the worker is ready.

    Views with a mistake are tried once more first, because they may need what the application's
    lifespan has loaded since.
    """
    if _failure.get("mistake"):
        with suppress(Exception):  # the first error is the one to report
            _import(str(_name_of_urls()))
            _failure.clear()
    return _failure


def may_pass(error: BaseException, depth: int = 5) -> bool:
    """Return True for an error of a database, a connection, a lock or memory.

    A library may wrap such an error in one of its own, so its cause and its arguments count, too.
    An error that was only being handled does not: the code that handles it may have a mistake.
    """
    has_name = any(one.__name__.endswith(_PASSING_CLASSES) for one in type(error).__mro__)
    has_number = isinstance(error, OSError) and error.errno in _PASSING_ERRNOS
    wrapped = [one for one in (error.__cause__, *error.args) if isinstance(one, BaseException)]
    return has_name or has_number or any(depth and may_pass(one, depth - 1) for one in wrapped)


def _name_of_urls() -> object:
    return getattr(sys.modules["django.conf"].settings, "ROOT_URLCONF", None)


def _import(urls: str) -> None:
    django_urls = import_module("django.urls")
    _load_patterns(django_urls.get_resolver(urls), set())
    django_urls.clear_url_caches()  # the application may still assign other patterns


def _load_patterns(entry: Any, seen: set[int]) -> None:
    """Raise what a request would raise for an entry of a URLconf, or for those that it includes."""
    entry.pattern.regex  # noqa: B018 (Django compiles it only now)
    if hasattr(type(entry), "url_patterns") and id(entry) not in seen:
        seen.add(id(entry))  # a list of patterns may include itself
        # A resolver keeps the patterns that it has read, and the application may still assign
        # others. So a copy reads them.
        for included in copy(entry).url_patterns:
            _load_patterns(included, seen)


def _serves_django(app: object) -> bool:
    """Return False if another framework uses only Django's models, and so needs no views. Any
    wrapper may hide Django's application, so all objects are searched for it."""
    base = sys.modules[_HANDLERS].BaseHandler
    return any(issubclass(type(one), base) for one in (app, *gc.get_objects()))
