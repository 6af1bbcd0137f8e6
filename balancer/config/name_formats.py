"""Read the names of clusters and pools, of handlers, and routes."""

import re

ROUTE_LENGTH_MAX = 200


def read_name(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9_-]{1,32}", text):
        raise ValueError(f"{text!r} is not a name; write 1 to 32 of the characters A-Z a-z 0-9 _ -")
    return text


def read_handler(text: str) -> str:
    module, colon, attribute = text.partition(":")
    parts = [*module.split("."), *attribute.split(".")]
    if colon and all(part.isidentifier() for part in parts):
        return text
    if "," in text:
        fix = "give each as an argument or list item of its own, without commas"
        raise ValueError(f"{text!r} is not a handler; {fix}")
    example = "workers.demo:server1"
    if colon and ("/" in module or module.endswith(".py")):
        dotted = module.removesuffix(".py").removeprefix("./").strip("/").replace("/", ".")
        example = f"{dotted}:{attribute}"
    raise ValueError(f"{text!r} is not a handler; write module:attribute, for example {example!r}")


def read_route(text: str) -> str:
    if not 1 <= len(text) <= ROUTE_LENGTH_MAX or not text.isprintable() or text.count("*") > 1:
        raise ValueError(
            f"{text[:50]!r} is not a route; write a printable text with at most one *, "
            "for example 'img/*'"
        )
    if text.startswith("/"):
        raise ValueError(f"{text[:50]!r} begins with /; write {text.lstrip('/')[:50] or '*'!r}")
    return text
