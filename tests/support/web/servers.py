"""Run a web application in a cluster, in gunicorn or in uvicorn."""

import socket
import subprocess
import sys
import tempfile
import uuid
from contextlib import contextmanager, suppress

from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import PROJECT
from tests.support.waiting import wait_until
from tests.support.web.gateway import gateway

_QUIET = "--workers {workers} --log-level critical"
COMMANDS = {
    "gunicorn": "gunicorn --bind 127.0.0.1:{port} --no-control-socket " + _QUIET + " {app}",
    "uvicorn": "uvicorn --port {port} --no-access-log " + _QUIET + " {app}",
    "mosec": "{module} {port} {workers} {attribute}",
}


def cluster(app, *arguments, workers=2, **options):
    options["bind"] = f"ipc://{tempfile.gettempdir()}/{uuid.uuid4().hex}"  # as by default
    return gateway("--app", app, "-w", str(workers), *arguments, workers=workers, **options)


@contextmanager
def other_server(name, app, workers=1, cwd=PROJECT, env=None, options=()):
    """Yield a client for gunicorn, uvicorn or mosec. Its ``pid`` is that of the first process."""
    client = HttpClient(free_port())
    module, _, attribute = app.partition(":")
    words = COMMANDS[name].format(
        app=app, module=module, attribute=attribute, port=client.port, workers=workers
    )
    command = [sys.executable, "-m", *words.split(), *options]

    def listens():
        with suppress(OSError), socket.create_connection(("127.0.0.1", client.port)):
            return True

    with subprocess.Popen(command, cwd=cwd, env=env) as process:
        try:
            wait_until(listens, what=name)
            client.pid = process.pid
            yield client
        finally:
            process.terminate()
