"""Read the options of a request from its HTTP headers."""

from typing import Any

from starlette.requests import Request

from balancer.text.printable_text import quoted
from balancer.text.units import parse_duration_s
from balancer.web.gateway.json_responses import Refusal

PRIORITIES = {"0": 0, "1": 1, "2": 2}
SWITCH = {"true": True, "1": True, "false": False, "0": False}

RawHeaders = dict[bytes, bytes]
"""By their names in lower case."""

HEADERS = {
    "X-Timeout": "Time for the whole request, like 5s or 500ms.",
    "X-Try-Timeout": "Time for each worker, after which the request moves to the next one.",
    "X-Priority": "0 is served first, then 1 (the default), then 2.",
    "X-Key": "Requests with the same key go to the same worker.",
    "X-Once": "true: run the request at most once.",
    "Idempotency-Key": "Run at most once; a second request with the same key gets a 409.",
    "X-Request-Id": "The response repeats it.",
}
"""The headers that a request may have, each with its meaning."""


def read_options(request: Request, *, default_timeout_s: float, max_s: float) -> dict[str, Any]:
    """Return the arguments for ``Request.pack``. Raise Refusal if a header is invalid.

    Times above ``max_s`` are lowered to that, as the balancer would do.
    """
    # Looking up each header in Starlette's list would take several times as long.
    headers: RawHeaders = dict(reversed(request.scope["headers"]))  # the first of a name counts
    idempotency_key = _text(headers, "Idempotency-Key")
    is_once = _choice(headers, "X-Once", SWITCH)
    return {
        "timeout_s": _seconds(headers, "X-Timeout", max_s) or default_timeout_s,
        "try_timeout": _seconds(headers, "X-Try-Timeout", max_s),
        "priority": _choice(headers, "X-Priority", PRIORITIES),
        "key": _text(headers, "X-Key"),
        "once": bool(is_once) or idempotency_key is not None,
        "id": idempotency_key or _text(headers, "X-Request-Id"),
    }


def _text(headers: RawHeaders, name: str) -> str | None:
    """Return the value of a header, or None. Clients send UTF-8."""
    value = headers.get(name.lower().encode())
    if not value:
        return None
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise Refusal(400, f"the header {name} is not valid UTF-8") from None


def _seconds(headers: RawHeaders, name: str, max_s: float) -> float | None:
    text = _text(headers, name)
    if text is None:
        return None
    try:
        seconds = parse_duration_s(text)
    except ValueError:
        seconds = 0.0
    if not seconds > 0:
        raise Refusal(400, f"{name}: {quoted(text)} is not a duration; write it like 5s or 500ms")
    return min(seconds, max_s)


def _choice(headers: RawHeaders, name: str, choices: dict[str, Any]) -> Any:
    text = _text(headers, name)
    if text is None:
        return None
    if text not in choices:
        fix = f"write {' or '.join(choices)}"
        raise Refusal(400, f"{name}: {quoted(text)} is not a choice; {fix}")
    return choices[text]
