"""A WSGI application that gevent has patched. It calls a function of ``background_programs.py``."""

import os

import gevent
from gevent import monkey

monkey.patch_all()

from tests.support.handlers import background_programs  # noqa: E402

# A patched thread of a pool from the import cannot be examined, so it would count as working.
background_programs.POOL.shutdown()
background_programs.POOL = background_programs.ThreadPoolExecutor(1, "module")


def app(environ, start_response):
    name = environ["PATH_INFO"].removeprefix("/")
    if name == "greenlet":
        gevent.spawn(background_programs.work)
    elif name == "ended":
        gevent.spawn(int).join()
        background_programs.idle_threads()
    else:
        getattr(background_programs, name)()
    start_response("200 OK", [])
    return [b"%d" % os.getpid()]
