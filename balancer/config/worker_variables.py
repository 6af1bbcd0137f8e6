"""Read the environment variables of a pool and of its single workers."""

import os
import re
from collections.abc import Mapping

from balancer.config.checked_values import ConfigError, check_keys
from balancer.text.printable_text import quoted

Variables = tuple[tuple[str, str], ...]
"""The names and values of environment variables."""

VARIABLE_BYTES_MAX = 128 * 1024 - 1
"""Linux starts no program with a longer ``NAME=value`` (execve(2))."""


def read_env(table: object, source: str) -> Variables:
    """Return the variables of an ``env`` table. Errors name no value, which may be a secret."""
    if not isinstance(table, Mapping):
        raise ConfigError(f'{source}: write a table, like {{ CUDA_VISIBLE_DEVICES = "0" }}')
    return tuple(_read_variable(name, value, source) for name, value in table.items())


def read_workers(tables: object, source: str) -> tuple[Variables, ...]:
    """Return the variables of each ``[[pool.worker]]`` table."""
    if not isinstance(tables, list | tuple) or not all(isinstance(t, Mapping) for t in tables):
        raise ConfigError(
            f"{source}: write a list of tables, each below a line [[pool.worker]]; "
            "for their number write 'workers'"
        )
    found = []
    for number, table in enumerate(tables, 1):
        check_keys(f"{source} {number}", table, ("env",))
        found.append(read_env(table.get("env", {}), f"{source} {number}: env"))
    return tuple(found)


def _read_variable(name: object, value: object, source: str) -> tuple[str, str]:
    if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z0-9_.-]+", name):
        raise ConfigError(
            f"{source}: {quoted(name)} is not a name; write the characters A-Z a-z 0-9 _"
        )
    if name == "WORKER_NUMBER":
        raise ConfigError(f"{source}: the cluster sets WORKER_NUMBER; choose another name")
    if isinstance(value, list | tuple):
        raise ConfigError(
            f"{source}: {name}: write one text; for a value of each worker, write a "
            "[[pool.worker]] table with an env for each"
        )
    # The text of a boolean or a float may differ from what the user wrote: True, 3.1 for 3.10.
    if isinstance(value, bool) or not isinstance(value, str | int | os.PathLike):
        raise ConfigError(f"{source}: {name}: write a text in quotes, or a whole number")
    text = os.fsdecode(value) if isinstance(value, os.PathLike) else str(value)
    if re.search("[\0\ud800-\udfff]", text):
        raise ConfigError(f"{source}: {name}: write valid Unicode without a NUL character")
    if len(f"{name}={text}".encode()) > VARIABLE_BYTES_MAX:
        raise ConfigError(f"{source}: {name} is longer than 128KiB; put the value into a file")
    return name, text
