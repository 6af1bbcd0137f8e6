"""How the command reads the text of a request, and what it prints for a reply."""

import json
import sys
from dataclasses import asdict, dataclass, replace
from typing import Any

from balancer.client.command_line.value_text import body_text, json_text
from balancer.protocol.wire.reply import Reply
from balancer.system.text.printable_text import excerpt, printable_block, printable_line
from balancer.system.text.text_files import lookalike_hint

UNSENDABLE = (ValueError, OverflowError, RecursionError)
"""The errors of a request that cannot be parsed or packed."""
Outcome = Reply | Exception
"""How a request has ended: with its reply, or with the error that kept it from being sent."""


@dataclass(frozen=True)
class Style:
    """The command line's choices for parsing request texts and printing replies."""

    is_json: bool
    is_verbose: bool
    route: str | None = None
    key: str | None = None

    def request(self, text: str) -> Any:
        """Return the payload for a request text. Raise ValueError if it must be JSON and is not."""
        if not self.is_json:
            return text
        try:
            return json.loads(text)
        except (ValueError, RecursionError) as error:
            at = getattr(error, "pos", len(text))
            hint = lookalike_hint(text[at : at + 1]) or "; write each value on one line"
            shown = printable_line(excerpt(text))
            raise ValueError(f"{shown} is not JSON: {error}{hint}") from error

    def answer(self, reply: Outcome) -> str:
        """Return the text to print for a reply: its body if the status is 200, else its error. With
        ``is_verbose``, the text has the reply's details, too."""
        if isinstance(reply, Exception):
            return f"This request cannot be sent: {reply}"
        if reply.status != 200:
            text = printable_block(reply.error or f"Error {reply.status}")
        else:
            text = json_text(reply.body) if self.is_json else body_text(reply.body)
        if not self.is_verbose:
            return text
        return reply_json(reply) if self.is_json else f"{text}\n{reply_details(reply)}"

    def show(self, reply: Outcome) -> bool:
        """Print a result to the standard output and return True, or an error to the standard error
        and return False."""
        is_answered = isinstance(reply, Reply) and reply.status == 200
        print(self.answer(reply), file=sys.stdout if is_answered else sys.stderr, flush=True)
        return is_answered


def reply_json(reply: Reply) -> str:
    """Return the whole reply as one line of JSON, without its empty fields."""
    # ``asdict`` copies each field, and the filter compares it. Both can fail for a deeply nested
    # body or an array. So True stands in for the body here, which keeps its position among the
    # fields, and the real body is put back below.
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
