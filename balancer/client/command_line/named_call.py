"""Call a function with the words of the command line, as in ``call add 1 b=2``."""

import sys
import time
from collections.abc import Sequence
from typing import Any

from balancer.client.client import Client
from balancer.client.command_line.style import Style
from balancer.protocol.values.call_payloads import ExactCall, Words
from balancer.protocol.wire.reply import Reply

START_CHECK_S = 0.05
"""How often a cluster is asked for its names while its first workers start."""


def may_be_call(words: Sequence[str]) -> bool:
    """Return True if the first word may name a function. One word alone is always a request, so
    that ``call "$word"`` can never choose a function."""
    return len(words) > 1 and words[0].replace("-", "_").isidentifier()


def call_by_name(client: Client, style: Style, words: Sequence[str]) -> Reply | None:
    """Call the function that the first word names, and return the reply. Return None if the cluster
    has no such name. Raise ValueError if the other words are no arguments."""
    name, *arguments = words
    ends_at = time.monotonic() + client._timeout_s
    while (reply := _ask_for(client, name)).status == 200 and _serves(reply) is None:
        if time.monotonic() > ends_at:
            error = f"the cluster is still starting, so it cannot tell whether {name} is a function"
            return Reply(503, error=f"Error 503: {error}", reason="no_workers")
        time.sleep(START_CHECK_S)
    if reply.status != 200:
        return reply
    if not _serves(reply):
        return None
    fix = "to send each word as a request, write -- before them"
    print(f"{name} is a function, and gets the other words; {fix}", file=sys.stderr)
    return client.send(_call_from(arguments, style), route=name, key=style.key)


def _ask_for(client: Client, name: str) -> Reply:
    request = client._pack(None, None, False, None, {"route": name})
    request.extra = {"hello": True}
    return client._exchange(request)


def _serves(welcome: Reply) -> Any:
    return welcome.body.get("serves", False)


def _call_from(words: Sequence[str], style: Style) -> ExactCall:
    items: list[Any] = []
    named: dict[str, Any] = {}
    for word in words:
        key, mark, text = word.partition("=")
        if not (mark and key.isidentifier()):
            items.append(style.request(word))
        elif key in named:
            raise ValueError(f"it sets {key} twice; write a list as JSON")
        else:
            named[key] = style.request(text)
    return (ExactCall if style.is_json else Words)([*items, named])
