"""Options that several commands have, and their output as JSON."""

import argparse
import json
from collections.abc import Mapping
from typing import Any

from balancer.config.cluster import load_name_and_directory
from balancer.control.discovery import look_first_in
from balancer.text.printable_text import quoted


def select_cluster(flags: Mapping[str, str], environ: Mapping[str, str]) -> str:
    """Return the name of the cluster that a command talks to. Later connections look for it in its
    ``runtime_dir`` first."""
    name, runtime_dir = load_name_and_directory(flags, environ)
    look_first_in(runtime_dir)
    return name


def add_last(parser: argparse.ArgumentParser, default: int, maximum: int) -> None:
    parser.add_argument(
        "--last", metavar="N", type=count, help=f"the last N, at most {maximum} ({default})"
    )


def add_json(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", help="print JSON")


def count(text: str) -> int:
    if not text.isdecimal() or int(text) > 1_000_000:
        raise argparse.ArgumentTypeError(f"{quoted(text)} is not a number of them: write it like 4")
    return int(text)


def print_json(value: Any) -> None:
    print(json.dumps(value, indent=2), flush=True)
