"""Replies as text or JSON, with control characters escaped to protect the terminal."""

import base64
import codecs
import json
import math
import sys
from dataclasses import asdict, replace
from typing import Any

from balancer.text.printable_text import printable_block
from balancer.values.payloads import plain_form
from balancer.wire.reply import Reply


def body_text(body: Any) -> str:
    """Return a str unchanged, and any other value as JSON."""
    return printable_block(body if isinstance(body, str) else _json(body, (", ", ": ")))


def json_text(value: Any) -> str:
    """Return one line of JSON. Bytes are written as base64, dates and the like in their plain
    form, and other values that JSON lacks, such as NaN, as their repr."""
    return printable_block(_json(value, (",", ":")))


def _json(value: Any, separators: tuple[str, str]) -> str:
    try:
        # JSON is UTF-8. In any other encoding only its ASCII form is valid.
        is_unicode = codecs.lookup(sys.stdout.encoding).name.startswith("utf")
        return json.dumps(_plain(value), ensure_ascii=not is_unicode, separators=separators)
    except RecursionError:
        return '"(nested too deeply to be printed)"'


def _plain(value: Any) -> Any:
    if isinstance(value, dict):
        return {_plain_key(key): _plain(item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return [_plain(item) for item in value]
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, float) and not math.isfinite(value):
        return repr(value)  # JSON has no such number
    if value is None or isinstance(value, str | int | float):
        return value
    plain = plain_form(value)
    return repr(value) if type(plain) is type(value) else _plain(plain)


def _plain_key(key: Any) -> str | int | float | None:
    plain = _plain(key)
    return repr(plain) if isinstance(plain, list) else plain


def reply_json(reply: Reply) -> str:
    """Return the whole reply as one line of JSON, without its empty fields."""
    # The body keeps its place, but is neither copied nor compared: it may be deep, or an array.
    shallow = reply if reply.body is None else replace(reply, body=True)
    fields = {name: value for name, value in asdict(shallow).items() if value not in ("", None, ())}
    if reply.status == 200:
        fields["body"] = reply.body
        del fields["may_have_run"]
    return json_text(fields)


def reply_details(reply: Reply) -> str:
    """Return one line with the status, the worker, the attempts and why each of them failed."""
    parts = [f"status {reply.status}"]
    parts += [reply.reason] if reply.reason else []
    parts += [f"worker {reply.worker}"] if reply.worker else []
    parts += [f"sticky {reply.sticky}"] if reply.sticky else []
    parts += [f"attempts {reply.attempts}"]
    parts += [f"tried {t.worker}: {t.why} ({t.ms} ms)" for t in reply.tried]
    parts += ["may have run"] if reply.may_have_run else []
    parts += [f"retry after {reply.retry_after_ms} ms"] if reply.retry_after_ms else []
    return printable_block(f"  [{', '.join(parts)}]")
