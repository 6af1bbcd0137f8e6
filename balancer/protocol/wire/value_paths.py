"""Write the path to a part of a value for an error message, as in ``rows[3].when``."""

import reprlib
from collections.abc import Callable, Sequence
from typing import Any

STEPS_MAX = 16
NAME_CHARS_MAX = 30


def at_place(steps: Sequence[Any], problem: str) -> str:
    """Prefix an error text with the position in a nested value, such as ``rows[3].when``."""
    names = [_name(step) for step in steps]
    if len(names) > STEPS_MAX:
        names = [*names[: STEPS_MAX // 2], "…", *names[-STEPS_MAX // 2 :]]
    return f"at {''.join(names).removeprefix('.')}: {problem}" if names else problem


def _name(step: Any) -> str:
    if isinstance(step, str) and step.isidentifier() and len(step) <= NAME_CHARS_MAX:
        return f".{step}"
    return f"[{reprlib.repr(step)[:NAME_CHARS_MAX]}]"


def find_problem(value: Any, problem_of: Callable[[Any, bool], str]) -> str:
    """Check each item of a nested value. Return the first error text with its position, or "".

    ``problem_of`` gets each part, and whether it is a key. It returns "" for a valid part.
    """
    try:
        return _find(value, problem_of, [])
    except RecursionError:
        return ""


def _find(value: Any, problem_of: Callable[[Any, bool], str], steps: list[Any]) -> str:
    if not isinstance(value, dict | list):
        problem = problem_of(value, False)
        return problem and at_place(steps, problem)
    pairs: Any = value.items() if isinstance(value, dict) else enumerate(value)
    for key, item in pairs:
        if problem := problem_of(key, True):
            return at_place(steps, problem)
        steps.append(key)
        if problem := _find(item, problem_of, steps):
            return problem
        steps.pop()
    return ""
