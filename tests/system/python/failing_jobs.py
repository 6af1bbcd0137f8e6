"""Handlers that raise exceptions, and plain functions to call by name."""

import threading
from collections.abc import Iterator
from typing import Any

from balancer import Decline


class Corrupt(Exception):
    class Header(Exception):
        pass


class Unreadable(Exception):
    def __str__(self) -> str:
        raise RuntimeError("no text")

    @property
    def __notes__(self) -> list[str]:  # type: ignore[override]
        raise RuntimeError("no notes")


def _descend(depth: int) -> None:
    _ascend(depth + 1)


def _ascend(depth: int) -> None:
    _descend(depth + 1)


class Failing:
    def first(self, pages: list[Any]) -> Any:
        return pages[0]

    async def awaited(self, pages: list[Any]) -> Any:
        return pages[0]

    def chunks(self, pages: list[Any]) -> Iterator[Any]:
        yield "begun"
        yield pages[0]

    def late_decline(self, request: None) -> Iterator[Any]:
        yield "begun"
        raise Decline

    def unsendable(self, request: None) -> Any:
        return threading.Lock()

    def unusual(self, kind: str) -> None:
        if kind == "deep":
            _descend(0)
        if kind == "unreadable":
            raise Unreadable
        raise {
            "own": Corrupt("no"),
            "inner": Corrupt.Header("no"),
            "huge": Corrupt("\N{GRINNING FACE}" * 1_000_000),
            "surrogate": Corrupt("\udc80"),
            "exit": SystemExit(3),
        }[kind]


def delete(name: str) -> str:
    return f"deleted {name}"


def preview(name: str) -> str:
    if name == "secret":
        raise Decline
    return f"preview of {name}"


class Count:
    def __call__(self, name: str) -> int:
        return len(name)
