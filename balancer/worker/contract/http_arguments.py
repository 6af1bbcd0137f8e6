"""Make one payload from the body and the query of an HTTP call, by the function's signature.

A form or a query gives the same kind of payload as a JSON body, so it can set no parameter that a
JSON body cannot set.
"""

from typing import Any

from balancer.errors.handler import BadRequest
from balancer.protocol.bodies.http_call import FORM, FORM_CONTENT, HttpCall
from balancer.protocol.bodies.parts import BadBody, Part
from balancer.system.text.advice import ADVICE_TO_UNPACK
from balancer.system.text.printable_text import quoted
from balancer.worker.contract.binding import Binding, ByName
from balancer.worker.contract.expected import Expected
from balancer.worker.contract.misfits import takes_and_got
from balancer.worker.contract.texts import values_of
from balancer.worker.loading.type_hints import has_own_reader

_SEND_A_FILE = "send a form with exactly one file (curl -F file=@FILE)"


class HttpArguments:
    """Reads the HTTP calls of one function."""

    def __init__(self, binding: Binding) -> None:
        self._binding, self._first, self._names = binding, binding.first, binding.open.named.keys()
        hint = binding.first.hint
        self._takes_bytes = binding.first.kinds == [bytes] and not (
            binding.first.fits(None) or has_own_reader(hint)
        )
        """True if the first parameter takes only bytes, so that a body of any type may be a
        file."""
        self._takes_any_body = self._takes_bytes and not binding.unpacked
        self._decodes_text = binding.validates or (binding.checks and hint is not bytes)
        """True if pydantic may make the first parameter's bytes from a JSON string."""

    def payload_of(self, call: HttpCall) -> Any:
        """Return the payload of a call, or raise BadRequest."""
        try:
            if not call.query or not (asked := self._asked(call)):
                return self._from_body(call, self._first, [])
            payload = self._from_body(call, self._target_of_file(asked), asked)
            return self._with_query(payload, asked)
        except BadBody as error:
            raise BadRequest(str(error), status=error.status) from None

    # --- the query --------------------------------------------------------------------------------

    def _asked(self, call: HttpCall) -> list[Part]:
        """Return the query's fields that name a parameter. Refuse one that would be lost."""
        parts = call.query_parts({*self._names, *self._binding.private})
        self._binding.refuse_private([part.name for part in parts])
        for part in parts:
            if part.name not in self._names and not self._binding.is_whole:
                fix = "correct or remove the field"
                fix += "" if self._binding.opened else ", or ignore it with @task(unpack=False)"
                known = f"it can set: {', '.join(self._names) or 'nothing'}"
                raise BadRequest(f"the query cannot set {quoted(part.name)}; {known}; {fix}")
        return [part for part in parts if part.name in self._names]

    def _with_query(self, payload: Any, asked: list[Part]) -> Any:
        """Add the query's values for those parameters that the body does not set."""
        binding = self._binding
        if not binding.opened and not (type(payload) is ByName and not payload):
            if binding.is_whole:
                return payload
            problem = f"both the body and the query set {quoted(self._first.name)}"
            raise BadRequest(f"{problem}: send only one of them; {ADVICE_TO_UNPACK}")
        if isinstance(payload, dict):
            return ByName(self._arguments([p for p in asked if p.name not in payload]) | payload)
        is_list = binding.unpacked and (payload is None or type(payload) is list)
        items = (payload or []) if is_list else [payload]
        given = dict(zip(binding.open.by_position, items, strict=False))
        if not (added := self._arguments([part for part in asked if part.name not in given])):
            return payload
        if len(items) > len(given):
            problem = "the list in the body has more items than the function has named parameters"
            fix = "send a JSON object instead, and remove *args from the function"
            raise BadRequest(f"{problem}, so the query cannot set {quoted(min(added))}: {fix}")
        return ByName(given | added)

    def _target_of_file(self, asked: list[Part]) -> Expected:
        """Return the parameter for an upload: the first, or if the query sets that, the first that
        takes a file."""
        every = [self._binding.expected[name] for name in (*self._names, *self._binding.private)]
        takes_file = [one for one in every if bytes in one.part.kinds]
        return takes_file[0] if takes_file and self._sets_first(asked) else self._first

    def _sets_first(self, asked: list[Part]) -> bool:
        return any(part.name == self._first.name for part in asked)

    # --- the body ---------------------------------------------------------------------------------

    def _from_body(self, call: HttpCall, target: Expected, asked: list[Part]) -> Any:
        """Return the payload in the body. ``target`` is the parameter that gets an upload."""
        if not call.body and call.is_empty:
            if self._takes_any_body and not self._sets_first(asked):
                return self._from_file(b"", target)
            if asked or self._binding.is_by_name(()):
                return ByName()
        expects_file = self._takes_bytes or target is not self._first
        try:
            content = call.content()
        except BadBody:
            if not (self._takes_any_body or (expects_file and "json" not in call.media_type)):
                raise
            return self._from_file(bytes(call.body), target)
        if type(content) is bytes:
            return self._from_file(content, target)
        if expects_file and not self._holds_arguments(call, content):
            return self._from_file(bytes(call.body), target)
        return self._from_form(call, target) if content is FORM_CONTENT else content

    def _holds_arguments(self, call: HttpCall, content: Any) -> bool:
        """For a function that expects a file: return False if the body is that file, although it
        can be read as JSON or as a form."""
        opened = self._binding.opened
        if content is FORM_CONTENT:
            starts = [f"{name}=".encode() for name in self._names]
            is_named = not self._takes_any_body or any(call.body[: len(s)] == s for s in starts)
            return call.media_type == FORM or (opened is not None and is_named)
        if not self._takes_any_body:
            return content is None or type(content) in (dict, list, str)
        if opened and type(content) is dict:
            has_only_names = content.keys() <= self._names and bool(content or not opened.required)
            return has_only_names or type(content.get(self._first.name)) is str
        return self._decodes_text and type(content) is str

    def _from_file(self, file: bytes, target: Expected) -> Any:
        """Return the payload for an upload that does not name its parameter."""
        self._binding.refuse_private([target.name])
        is_item = target.is_list and bytes in target.part.kinds and not has_own_reader(target.hint)
        value = [file] if is_item else file
        return ByName({target.name: value}) if target.name in self._names else value

    # --- forms ------------------------------------------------------------------------------------

    def _from_form(self, call: HttpCall, target: Expected) -> Any:
        binding, first, parts = self._binding, self._first, call.form_parts()
        names = {part.name for part in parts}
        is_whole = (first.may_be_map or not self._names) and not binding.is_by_name(names)
        if len(parts) == 1 and parts[0].has_file:
            binding.refuse_private(names)
            name = parts[0].name
            is_named = bytes in first.field(name).part.kinds if is_whole else name in self._names
            if not is_named:
                return self._from_file(parts[0].content, target)
        if is_whole:
            return self._whole_form(call, parts)
        if not binding.opened and first.kinds == [bytes] and not any(p.has_file for p in parts):
            raise BadRequest(f"the form has no file: {_SEND_A_FILE}; {ADVICE_TO_UNPACK}")
        return ByName(self._arguments(parts))

    def _whole_form(self, call: HttpCall, parts: list[Part]) -> dict[str, Any]:
        """Return a form as the map that is the first argument."""
        first = self._first
        is_unclear = first.hint is Any and not self._binding.is_whole and call.media_type != FORM
        if is_unclear and self._names and self._sets_first(parts):
            problem = f"the form's field {quoted(first.name)} has the name of the parameter"
            fix = f"for the whole form, annotate that parameter as dict; {ADVICE_TO_UNPACK}"
            raise BadRequest(f"{problem}: {fix}")
        fields = values_of(parts, first.field, are_arguments=False)
        if not fields and not first.classes:
            raise BadRequest(f"the form has no file and no field: {_SEND_A_FILE}")
        return fields

    def _arguments(self, parts: list[Part]) -> dict[str, Any]:
        arguments = values_of(parts, self._binding.expected_for, are_arguments=True)
        # A caller cannot send a number in a form, so a function that checks nothing still relies on
        # getting one. The text "false" would count as true.
        for name, value in () if self._binding.checks else arguments.items():
            expected = self._binding.expected_for(name)
            if {*expected.part.kinds} <= {int, float, bool} and _has_text(value):
                raise BadRequest(takes_and_got(name, expected.hint, value))
        return arguments


def _has_text(value: Any) -> bool:
    return type(value) is str or (type(value) is list and any(map(_has_text, value)))
