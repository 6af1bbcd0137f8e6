"""The handler of every row."""

from typing import Any

from tests.support.handlers import jobs


def work(request: Any) -> Any:
    """Do what the request says. Return its number, so that a wrong answer can be recognized."""
    jobs.work(request)
    return request.get("number", "no number")
