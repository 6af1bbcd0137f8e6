"""A WSGI application that is slow where its path says, until the file of its query exists."""

import os
from pathlib import Path

from tests.support.handlers.bare_apps import BLOCK, TEXT, note, wait_for


def wait(file):
    note(f"{file}.runs", os.getpid())
    wait_for(file)


def slow_part(file):
    yield b"first "
    wait(file)
    yield b"second"


def slow_end(file):
    try:
        while True:
            yield BLOCK
    finally:
        wait(file)


def app(environ, start_response):
    path, file = environ["PATH_INFO"], environ["QUERY_STRING"]
    if path == "/slow" or (path == "/slow-once" and not Path(f"{file}.runs").exists()):
        wait(file)
    start_response("200 OK", TEXT)
    if path == "/slow-part":
        return slow_part(file)
    return slow_end(file) if path == "/slow-end" else [str(os.getpid()).encode()]
