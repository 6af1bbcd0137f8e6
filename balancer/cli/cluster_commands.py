"""The commands to a running cluster: status, stop, drain, restart, scale and others."""

import argparse
import json
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from balancer.cli.arguments import (
    FAILED,
    INTERRUPTED,
    OK,
    add_json,
    count,
    fail,
    parse_command,
    select_cluster,
)
from balancer.cli.events_and_trace import (
    add_events_options,
    add_trace_options,
    print_json,
    show_events,
    show_traces,
)
from balancer.config.cluster import Config
from balancer.control.discovery import hidden_directory_of, other_user_of
from balancer.control.queries import (
    NotRunning,
    ask,
    running_names,
    wait_until_gone,
    why_not_ready,
)
from balancer.control.status_text import render
from balancer.text.command_name import TO_TYPE
from balancer.text.printable_text import printable_line

STOP_MARGIN_S = 15.0
"""Extra time after ``drain_timeout`` that the launcher gets to end all processes."""
ENDPOINTS_BYTES_MAX = 65_000
"""Largest list of endpoints in one command. The launcher refuses much longer commands."""
POLL_INTERVAL_S = 0.1

Ask = Callable[[str, str], dict[str, Any]]
WaitUntilGone = Callable[[str, float], bool]


def run_command(word: str, argv: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run the command with its arguments. Raise ConfigError if those are wrong."""
    asked = parse_command(argv, word, _OPTIONS.get(word))
    as_json, must_check = asked.pop("json", False), asked.pop("check", False)
    must_wait = asked.pop("wait", False)
    words = {key: asked.pop(key) for key in _WORDS if key in asked}
    name = select_cluster(asked, environ)
    try:
        if word == "status":
            return show_status(name, as_json, ask, must_check=must_check)
        if word == "stop":
            return stop(name, ask, wait_until_gone)
        if word == "events":
            return show_events(name, words, as_json)
        if word == "trace":
            return show_traces(name, words, as_json)
        if must_wait:
            return _print_reply(_restart_and_wait(name, words.get("worker")), as_json)
        return _change_workers(word, name, words, as_json)
    except NotRunning as error:
        return fail_without_cluster(name, error)
    except KeyboardInterrupt:
        return OK if word == "events" else INTERRUPTED


def show_status(name: str, as_json: bool, ask: Ask, *, must_check: bool = False) -> int:
    """Print the cluster's status. With ``must_check``, return FAILED if the cluster is not ready
    for requests. Raise NotRunning if there is no cluster."""
    status = ask(name, "status")
    if as_json:
        del status["op"]
        print_json(status)
    else:
        print(render(status), end="", flush=True)
    return FAILED if must_check and why_not_ready(status) else OK


def stop(name: str, ask: Ask, wait_until_gone: WaitUntilGone) -> int:
    """Tell the cluster to finish its requests and stop, and wait until it has ended."""
    reply = ask(name, "stop")
    timeout_s = reply.get("drain_timeout_s", Config().drain_timeout_s) + STOP_MARGIN_S
    if not wait_until_gone(name, timeout_s):
        return fail(f"cluster {name!r} is still stopping after {timeout_s:.0f}s", FAILED)
    print(f"cluster {name!r} stopped", flush=True)
    return OK


def fail_without_cluster(name: str, error: Exception) -> int:
    """Print that the cluster does not answer or is not running. ``error`` is the NotRunning
    exception."""
    if isinstance(error.__cause__, TimeoutError):
        return fail(f"cluster {name!r} does not answer", FAILED)
    print(not_running(name), file=sys.stderr)
    return FAILED


def not_running(name: str) -> str:
    """Return a text that says what to do when there is no cluster of that name."""
    if (directory := hidden_directory_of(name)) is not None:
        return (
            f"cluster {name!r} is running, but {printable_line(str(directory))} was removed or is "
            "hidden, as by PrivateTmp=yes: restart it with a --runtime-dir outside /tmp"
        )
    user = other_user_of(name)
    if user is not None:
        return (
            f"no cluster named {name!r} of this user is running, but one of {user}: "
            f"type the command after  sudo -u '{user}'"
        )
    others = running_names()
    if others:
        return (
            f"no cluster named {name!r} is running; choose another with --name: {', '.join(others)}"
        )
    option = "" if name == Config().name else f" --name {name}"
    return f"no cluster named {name!r} is running; start one with: {TO_TYPE} [HANDLER]{option}"


def _restart_and_wait(name: str, worker: str | None) -> dict[str, Any]:
    """Restart one worker or all, wait until that is done or fails, and return the reply."""
    reply = ask(name, "restart_older", worker=worker, since=None)
    while "error" not in reply and not reply["done"]:
        time.sleep(POLL_INTERVAL_S)
        reply = ask(name, "restart_older", worker=worker, since=reply["since"])
    return reply if "error" in reply else {"did": "the restart is complete", "changed": True}


def _change_workers(word: str, name: str, words: Mapping[str, Any], as_json: bool) -> int:
    if len(json.dumps(words.get("endpoints"))) > ENDPOINTS_BYTES_MAX:
        return fail(f"the list has more than {ENDPOINTS_BYTES_MAX} bytes: use dns://", FAILED)
    return _print_reply(ask(name, word, **words), as_json)


def _print_reply(reply: Mapping[str, Any], as_json: bool) -> int:
    if as_json:
        print_json({key: value for key, value in reply.items() if key != "op"})
    elif "error" not in reply:
        print(reply["did"], flush=True)
    if "error" in reply:
        return FAILED if as_json else fail(reply["error"], FAILED)
    return OK


# --- arguments ----------------------------------------------------------------------------------

_WORDS = ("worker", "pool", "workers", "endpoints", "request", "last", "follow", "troubled")
"""Arguments that are sent to the cluster unchanged."""


def _add_worker(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("worker", metavar="WORKER", help="its name, as status shows it")
    add_json(parser)


def _add_restart(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "worker", metavar="WORKER", nargs="?", help="its name; without it, all workers"
    )
    help = "return when the restart is complete; exit with 1 if a new worker cannot start"
    parser.add_argument("--wait", action="store_true", help=help)
    add_json(parser)


def _add_scale(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("pool", metavar="POOL", help="its name, as in status --json")
    parser.add_argument("workers", metavar="N", type=count, help="new number of workers")
    add_json(parser)


def _add_endpoints(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("pool", metavar="POOL", help="its name, as in status --json")
    help = "tcp://HOST:PORT, ipc://PATH or dns://NAME:PORT; without any, the pool is emptied"
    parser.add_argument("endpoints", metavar="ADDRESS", nargs="*", default=[], help=help)
    add_json(parser)


_OPTIONS = {
    "endpoints": _add_endpoints,
    "drain": _add_worker,
    "ready": _add_worker,
    "kill": _add_worker,
    "restart": _add_restart,
    "scale": _add_scale,
    "events": add_events_options,
    "trace": add_trace_options,
}
