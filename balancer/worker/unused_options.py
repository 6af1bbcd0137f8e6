"""Warn of the flags and environment variables that can have no effect in the command ``worker``.

``config/unused_options.py`` does the same for the settings of a cluster.
"""

import argparse
import json
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
lazy from datetime import UTC, datetime

from balancer.system.text.advice import NO_EFFECT
from balancer.system.text.app_names import without_arguments
from balancer.worker.options import WorkerOptions
lazy from balancer.config.options import OPTIONS, Settings
lazy from balancer.system.process import systemd

_VARIABLES_FOR_HANDLERS = ("CLUSTER_BIND", "CLUSTER_NAME", "CLUSTER_RUNTIME_DIR")
"""With these variables, a handler finds a cluster. So they are not meant for the worker itself."""


def warn_of_unused_options(parser: argparse.ArgumentParser, options: WorkerOptions) -> None:
    """Write one warning to stderr for each such flag or variable. ``parser`` has the defaults."""
    for text in (*_unused_flags(parser, options), *_unread_variables(parser, options)):
        _warn(text, options)


def _unused_flags(parser: argparse.ArgumentParser, options: WorkerOptions) -> Iterator[str]:
    """Yield a warning for each flag that differs from its default, but can have no effect."""
    no_supervisor = (
        "without --key, because only --key starts the supervisor process that can replace the "
        "worker: add --key"
    )
    # Each row has a flag, whether it has what it needs, and what to say otherwise.
    rules = (
        ("max_requests", options.key, no_supervisor),
        ("max_rss", options.key, no_supervisor),
        (
            "memory_limit",
            sys.platform == "linux",
            "on this system, because it needs Linux: use --max-rss",
        ),
        (
            "stop_grace",
            options.key or options.app or options.concurrency > 1,
            "without --key, because only --key starts the supervisor process that enforces this "
            "time limit: add --key",
        ),
    )
    for name, is_met, why in rules:
        if not is_met and getattr(options, name) != parser.get_default(name):
            yield f"--{name.replace('_', '-')} {NO_EFFECT} {why}"


def _unread_variables(parser: argparse.ArgumentParser, options: WorkerOptions) -> Iterator[str]:
    """Yield a warning for each variable that would set an option of a cluster, because a worker
    reads none. Leave out those that have the default value, or whose flag is given."""
    texts = {
        variable: text.rstrip("\r\n")
        for variable, text in os.environ.items()
        if variable.startswith("CLUSTER_") and variable not in _VARIABLES_FOR_HANDLERS
    }
    if not texts:
        return
    # Imported only here, because these modules would slow the start of every worker.
    from balancer.config.config_error_and_checks import ConfigError, read_value

    unread = f"{NO_EFFECT} in the command 'worker', which reads only its command line"
    if texts.get("CLUSTER_HANDLERS"):
        yield f"CLUSTER_HANDLERS {unread}: set it only for the cluster"
    if options.bind.startswith("ipc://"):
        texts.pop("CLUSTER_KEY", None)  # a key is only for tcp, so it is meant for the handler
    for option in OPTIONS:
        if not (text := texts.get(option.variable)):
            continue
        if hasattr(options, option.name) and option.name != "strict_recycling":  # a hidden flag
            default, fix = parser.get_default(option.name), f"use the flag {option.flag} instead"
            if getattr(options, option.name) != default:
                continue
        else:
            default = option.value_in(Settings()) if option.field else None
            fix = "set it only for the cluster"
        try:
            value = read_value(option.kind, text, option.variable)
            is_default = value == default or (value is None and default is False)  # "off" for --app
        except ConfigError:
            is_default = False
        if not is_default:
            yield f"{option.variable} {unread}: {fix}"


def _warn(text: str, options: WorkerOptions) -> None:
    """Write a warning to stderr, in the format of the worker's log."""
    line = f"warning: {text}\n"
    if options.log_format == "json":
        name = options.name or without_arguments(options.handler)
        now = datetime.now(UTC).isoformat(timespec="milliseconds")
        record = {"time": now, "level": "warning", "source": name, "text": text, "worker": name}
        line = json.dumps(record) + "\n"
    with suppress(OSError):  # the terminal or the pipe may be closed
        sys.stderr.write(systemd.with_priority(line, "warning") if systemd.is_journal() else line)
