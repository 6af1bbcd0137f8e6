"""Parse the arguments of ``bench``, and build the payload that it sends."""

import argparse
import json
import math
import os
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from balancer.cli.arguments import CLUSTER_FLAGS, parse_command
from balancer.cli.bench.schedule import CONCURRENCY_DEFAULT, BenchPlan
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.value_types import ADDRESS, COUNT, DURATION, SIZE, duration
from balancer.protocol.wire.client_request import encode_payload
from balancer.system.text.printable_text import excerpt, quoted
from balancer.system.text.units import format_size_bytes, parse_size_bytes

RATE_MAX_PER_S = 1_000_000.0
KILL_EVERY_MIN_S = 0.1
DURATION_DEFAULT_S = 10.0
TIMEOUT_DEFAULT_S = 5.0

REQUEST_DEFAULT = "hello"
PIPE_BYTES_MAX = 128 << 20


class BenchArguments(NamedTuple):
    """The arguments of ``bench``. ``cluster`` has the flags that select a running cluster and name
    its key file."""

    cluster: dict[str, str]
    address: str | None
    plan: BenchPlan
    as_json: bool


def parse_bench(argv: Sequence[str]) -> BenchArguments:
    """Parse the arguments of ``bench``. Raise ConfigError if they are wrong, and NothingToRun if
    they only asked for help."""
    flags = parse_command(argv, "bench", _add_options)
    for flag, other in (("rate", "concurrency"), ("request", "payload")):
        if flag in flags and other in flags:
            raise ConfigError(f"--{flag} and --{other} exclude each other: leave one of them out")
    request = _value(flags, "request", _from_json, encode_payload(REQUEST_DEFAULT))
    plan = BenchPlan(
        payload=_value(flags, "payload", _from_file_or_size, request),
        duration_s=_value(flags, "duration", DURATION.read, DURATION_DEFAULT_S),
        timeout_s=_value(flags, "timeout", DURATION.read, TIMEOUT_DEFAULT_S),
        concurrency=_value(flags, "concurrency", COUNT.read, CONCURRENCY_DEFAULT),
        rate_per_s=_value(flags, "rate", _read_rate, None),
        kill_every_s=_value(flags, "kill_every", duration(KILL_EVERY_MIN_S).read, None),
    )
    cluster = {name: text for name, text in flags.items() if name in (*CLUSTER_FLAGS, "key")}
    address = _value(flags, "connect", ADDRESS.read, None)
    return BenchArguments(cluster, address, plan, "json" in flags)


def _add_options(parser: argparse.ArgumentParser) -> None:
    load = parser.add_argument_group("load")
    load.add_argument(
        "--concurrency",
        metavar="N",
        help=f"number of requests to keep open (default: {CONCURRENCY_DEFAULT})",
    )
    load.add_argument(
        "--rate",
        metavar="R",
        help="send this many requests per second without waiting for replies, instead of using "
        "--concurrency; each latency is measured from the time when the request was due",
    )
    load.add_argument(
        "--duration", metavar="DURATION", help="how long to send requests (default: 10s)"
    )
    load.add_argument("--timeout", metavar="DURATION", help="timeout of each request (default: 5s)")
    load.add_argument(
        "--request", metavar="JSON", help='the value to send, such as 0.005 (default: "hello")'
    )
    load.add_argument(
        "--payload",
        metavar="SIZE|FILE",
        help=(
            "instead of --request, send this many bytes (such as 10KiB) or the contents of this "
            "file; a .json file is parsed, and any other file is sent as bytes"
        ),
    )
    load.add_argument(
        "--kill-every",
        metavar="DURATION",
        help="kill -9 one worker after another, at this interval",
    )
    where = parser.add_argument_group("where")
    where.add_argument(
        "--connect",
        metavar="ADDRESS",
        help="the address to send requests to (default: the cluster's)",
    )
    where.add_argument("--key", metavar="FILE", help="the key file of the cluster, if it has one")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")


def _value[T](flags: Mapping[str, Any], name: str, read: Callable[[str], T], default: T) -> T:
    if name not in flags:
        return default
    try:
        return read(flags[name])
    except ValueError as error:
        raise ConfigError(f"--{name.replace('_', '-')}: {error}") from error


def _read_rate(text: str) -> float:
    try:
        rate_per_s = float(text)
    except ValueError:
        rate_per_s = math.nan
    if not 0 < rate_per_s <= RATE_MAX_PER_S:
        raise ValueError(
            f"{quoted(text)} is not a rate; write requests per second, like 100 or 0.5, "
            f"at most {RATE_MAX_PER_S:.0f}"
        )
    return rate_per_s


def _from_json(text: str) -> bytes:
    """Parse the JSON text of ``--request`` and return it as msgpack, or raise ValueError."""
    try:
        value = json.loads(text)
    except (ValueError, RecursionError) as error:
        fix = f"to send a string, write '{excerpt(json.dumps(text))}'"
        raise ValueError(f"{quoted(text)} is not JSON ({error}); {fix}") from error
    return _packed(value, text)


def _from_file_or_size(text: str) -> bytes:
    """Return the msgpack payload for ``--payload``, a size or a file, or raise ValueError."""
    if _is_size(text):
        return _packed(bytes(SIZE.read(text)), text)
    try:
        content = _read(text)
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        problem = f"{quoted(text)} is neither a size like 10KiB nor a readable file: {why}"
        raise ValueError(problem) from error
    if not text.endswith(".json"):
        return _packed(content, text)
    try:
        return _packed(json.loads(content), text)
    except (ValueError, RecursionError) as error:
        raise ValueError(f"the content of {text} is not JSON: {error}") from error


def _read(path: str) -> bytes:
    """Return the content of a file. A pipe or a device may never end, so raise ValueError if it
    gives more than PIPE_BYTES_MAX."""
    with open(path, "rb") as file:
        content = file.read(-1 if os.path.isfile(path) else PIPE_BYTES_MAX)
        if file.read(1):
            limit = format_size_bytes(PIPE_BYTES_MAX)
            raise ValueError(f"the input is larger than {limit}; use a regular file")
    return content


def _is_size(text: str) -> bool:
    try:
        parse_size_bytes(text)
    except ValueError:
        return False
    return True


def _packed(value: Any, text: str) -> bytes:
    try:
        return encode_payload(value)
    except (TypeError, ValueError, OverflowError) as error:
        raise ValueError(f"msgpack cannot encode {quoted(text)}: {error}") from error
