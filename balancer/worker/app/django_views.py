"""Import the URLs of a Django project, and with them its views, when the worker starts.

Django would import them at the first request. A worker or a template with the old code would then
read the views of a later deploy from the disk, even of a deploy that has failed.

A failed import does not end the worker. Its cause may pass, as with a database that is down, and
Django tries again at each request. But the worker reports a mistake, and the launcher decides.
"""

import gc
import sys
from contextlib import suppress
from importlib import import_module

from balancer.errors.mistakes import HERE, kind_of_mistake
from balancer.worker.logs.error_log import log_error
from balancer.worker.logs.exception_text import describe, format_traceback

_HANDLERS = "django.core.handlers.base"
_mistake: dict[str, str] = {}
"""The fields of the report about a mistake. A forked worker inherits them from its template."""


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
        if (kind := kind_of_mistake(error)) and _serves_django(app):
            # A project whose middleware chooses the URLs of each request needs no such module.
            if isinstance(error, ModuleNotFoundError) and f"{urls}.".startswith(f"{error.name}."):
                kind = HERE
            _mistake.update(mistake=kind, error=describe(error), traceback=format_traceback(error))


def report_of_mistake() -> dict[str, str]:
    """Return the fields about a mistake in the views, for the report that the worker is ready.

    Views with a mistake are tried once more first, because they may need what the application's
    lifespan has loaded since.
    """
    if _mistake:
        with suppress(Exception):  # the first error is the one to report
            _import(str(_name_of_urls()))
            _mistake.clear()
    return _mistake


def _name_of_urls() -> object:
    return getattr(sys.modules["django.conf"].settings, "ROOT_URLCONF", None)


def _import(urls: str) -> None:
    django_urls = import_module("django.urls")
    django_urls.get_resolver(urls).url_patterns  # noqa: B018 (it may raise)
    django_urls.clear_url_caches()  # the application may still assign other patterns


def _serves_django(app: object) -> bool:
    """Return False if another framework uses only Django's models, and so needs no views. Any
    wrapper may hide Django's application, so all objects are searched for it."""
    base = sys.modules[_HANDLERS].BaseHandler
    return any(issubclass(type(one), base) for one in (app, *gc.get_objects()))
