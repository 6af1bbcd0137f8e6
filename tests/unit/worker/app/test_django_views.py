"""Only an error of a database, a connection, a lock or memory may pass by itself."""

import errno
import socket
import sqlite3
from urllib.error import URLError

import pytest

from balancer.worker.app.django_views import may_pass


def raised_during(error, earlier):
    error.__context__ = earlier
    return error


@pytest.mark.parametrize(
    "error",
    [
        sqlite3.OperationalError("no such table"),
        ConnectionRefusedError(),
        socket.gaierror(socket.EAI_AGAIN, "no answer"),
        raised_during(URLError("refused"), ConnectionRefusedError()),
        OSError(errno.EWOULDBLOCK, "locked"),
        OSError(errno.EADDRINUSE, "taken"),
        type("OutOfMemoryError", (RuntimeError,), {})(),
    ],
    ids=repr,
)
def test_an_error_that_may_pass(error):
    assert may_pass(error)


@pytest.mark.parametrize(
    "error",
    [
        ValueError("no secret"),
        type("UndefinedValueError", (Exception,), {})(),
        OSError("SECRET is not set"),
        OSError(errno.EACCES, "the key file may not be read"),
        raised_during(RuntimeError("no secret"), KeyError("SECRET")),
    ],
    ids=repr,
)
def test_any_other_error_counts_as_unsafe(error):
    assert not may_pass(error)
