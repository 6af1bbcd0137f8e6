"""Read the options of ``replay``, get the request, and save it or start its run."""

import argparse
import os
import sys
import tempfile
from base64 import b64decode
from collections.abc import Mapping, Sequence
from typing import Any, NoReturn

from balancer.cli.arguments import CLUSTER_FLAGS, FAILED, OK, fail, parse_command, select_cluster
from balancer.cli.cluster_commands import fail_without_cluster
from balancer.cli.replay.saved_request import SavedRequest, read_file, write_file
from balancer.config.config_error_and_checks import ConfigError
from balancer.protocol.control.queries import NotRunning, ask
from balancer.system.process.child_process import python
from balancer.system.process.worker_protocol import JOURNAL_VARIABLE, RECORDS_VARIABLE
from balancer.system.text.printable_text import quoted

ATTEMPTS_MAX = 10
_OF_TERMINAL = "TERM", "COLUMNS", "LINES", "NO_COLOR"


class NotKept(Exception):
    """The cluster cannot give out the request. The text says why."""


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("request", metavar="REQUEST | FILE", help="the request's id, or a file from --save")
    add("--handler", metavar="HANDLER", help="run this handler, not that of the request's pool")
    add_one = parser.add_mutually_exclusive_group().add_argument
    add_one("--pdb", action="store_true", help="stop at the exception, or before a crash or hang")
    add_one("--save", metavar="FILE", help="write the request to a new file, and run nothing")
    add("--upload", action="store_true", help="with --save: write only the uploaded file's bytes")


def replay(argv: Sequence[str], environ: Mapping[str, str]) -> int:
    """Return the exit code, unless this process is replaced by the run."""
    words = parse_command(argv, "replay", add_options)
    if "upload" in words and "save" not in words:
        raise ConfigError("--upload needs --save FILE")
    name = select_cluster({key: words[key] for key in CLUSTER_FLAGS if key in words}, environ)
    text, start = words["request"], None
    try:
        if os.path.exists(text):
            saved = read_file(text)
        else:
            saved, start = _fetch(name, text)
        saved = saved._replace(handler=words.get("handler", saved.handler))
        if "save" in words:
            write_file(words["save"], saved.upload() if "upload" in words else saved.to_bytes())
            print(f"saved to {words['save']}")
            return OK
        if saved.handler is None:
            raise ConfigError("the cluster does not know this request's handler: add --handler")
        is_trusted = start is not None or "handler" in words
        _run(saved, start, ["--pdb"] * ("pdb" in words) + ["--trusted"] * is_trusted)
    except NotRunning as error:
        print(f"there is no file {quoted(text)}", file=sys.stderr)
        return fail_without_cluster(name, error)
    except NotKept as error:
        return fail(str(error), FAILED)
    except FileExistsError as error:
        return fail(f"{error.filename} exists: name a new file, or delete it", FAILED)
    except OSError as error:
        return fail(f"cannot use {error.filename or words.get('save')}: {error.strerror}", FAILED)


def _fetch(name: str, text: str) -> tuple[SavedRequest, dict[str, Any]]:
    """Return a request that the cluster has kept, and how a worker of its pool starts."""
    first = _piece(name, text, 0)
    found, payload = first["found"], bytearray(b64decode(first["found"]["piece"]))
    while len(payload) < found["size_bytes"]:
        payload += b64decode(_piece(name, found["request"], len(payload))["found"]["piece"])
    fields = found | {"payload": bytes(payload)}
    return SavedRequest(*(fields[key] for key in SavedRequest._fields)), first["start"]


def _piece(name: str, text: str, offset: int) -> dict[str, Any]:
    for _ in range(ATTEMPTS_MAX):  # A busy balancer may miss the launcher's time limit.
        if "error" not in (reply := ask(name, "failed", request=text, offset=offset)):
            break
    else:
        raise NotKept(reply["error"])
    if reply["found"] is None:
        raise NotKept(
            f"{quoted(text)} is no file, and no request that the cluster has kept. It keeps the "
            "latest that met a crash, a timeout or an exception, but none with 'once' and none of "
            "a web application. 'trace --failed' shows them"
        )
    return reply


def _run(saved: SavedRequest, start: dict[str, Any] | None, flags: list[str]) -> NoReturn:
    """Replace this process by the run. Only a new interpreter obeys all variables of a pool."""
    environment, executable, import_path = dict(os.environ), None, [os.getcwd()]
    if start is not None:
        os.chdir(start["directory"])
        executable, import_path = start["executable"], start["import_path"]
        of_terminal = {name: os.environ[name] for name in _OF_TERMINAL if name in os.environ}
        environment = start["environment"] | of_terminal
        for name in RECORDS_VARIABLE, JOURNAL_VARIABLE:  # A person reads this output.
            environment.pop(name, None)
    with tempfile.TemporaryFile() as file:
        file.write(saved.to_bytes())
        file.seek(0)
        os.set_inheritable(file.fileno(), True)
        command = [*python("balancer.cli.replay.run", executable), *flags]
        command += ["--", str(file.fileno()), *import_path]
        os.execve(command[0], command, environment)
