"""Handlers whose results are empty, or are exceptions in a list."""

import asyncio
from typing import Any

from balancer import BadRequest, Decline, Retry, current


def echo(request: Any) -> Any:
    if request == "decline":
        raise Decline
    return request


async def echo_async(request: Any) -> Any:
    await asyncio.sleep(0)
    return request


def hidden(function: Any) -> Any:
    def wrapper(*arguments: Any) -> Any:
        return function(*arguments)

    return wrapper


@hidden
def note(path: str) -> None:
    with open(path, "a") as file:
        file.write("x")


class Notes:
    @hidden
    def batch(self, paths: list[str]) -> None:
        for path in paths:
            note(path)


class Methods:
    def strip(self, request: str) -> str:
        return request.strip()

    def upper(self, request: str) -> str:
        return request.upper()


class Mixed:
    """Returns an exception for some requests, and counts how many requests it has seen."""

    seen = 0

    async def batch(self, requests: list[Any]) -> list[Any]:
        self.seen += len(requests)
        special = {
            "bad": BadRequest("too odd"),
            "broken": KeyError("lost"),
            "class": ZeroDivisionError,
            "decline": Decline(),
            "later": Retry(after=0.001) if current().attempt == 1 else "now",
            "seen": self.seen,
        }
        return [special.get(request, request) for request in requests]
