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


def raised_from(error, cause):
    error.__cause__ = cause or error
    return error


def of_class(name):
    return type(name, (Exception,), {})()


@pytest.mark.parametrize(
    "error",
    [
        sqlite3.OperationalError("no such table"),
        ConnectionRefusedError(),
        socket.gaierror(socket.EAI_AGAIN, "no answer"),
        URLError(ConnectionRefusedError()),
        raised_from(RuntimeError("given up"), sqlite3.OperationalError("no such table")),
        sqlite3.InterfaceError("closed"),
        TimeoutError(),
        *map(of_class, ["ObjectDoesNotExist", "ClusterError", "ConnectError", "ReadTimeout"]),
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
        raised_during(ValueError("no secret in the fallback"), ConnectionRefusedError()),
        raised_from(RuntimeError("its own cause"), None),
    ],
    ids=repr,
)
def test_any_other_error_counts_as_unsafe(error):
    assert not may_pass(error)
