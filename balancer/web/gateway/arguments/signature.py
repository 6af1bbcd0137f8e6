"""Make the payload for a function from the body and the query of a request, as its signature says.

A worker has read the signature (``signatures.py``). The payload is an ordinary request, so an HTTP
caller can set no parameter that a JSON body cannot set.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from balancer.text.printable_text import quoted
from balancer.web.gateway.arguments.form_fields import (
    fields_of,
    has_file,
    is_url_encoded,
    url_encoded_parts,
)
from balancer.web.gateway.http_request import FORM, URL_ENCODED, decode_body, media_type_in
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.request_schemas import (
    Schema,
    choices_of,
    field_of,
    file_fields,
    is_file,
    is_list,
    part_of,
    sole_choice,
)
from balancer.web.gateway.upload import Part, read_form

_SEND_A_FILE = "send one file alone, as with curl -F file=@FILE"
_UNPACK = "to fill its parameters by name, write @task(unpack=True)"


@dataclass(frozen=True)
class Signature:
    """How a function takes its arguments. The defaults stand for an unknown function."""

    schema: Schema = field(default_factory=dict)
    """With ``by_name``, the schema of the parameters as an object. Else that of the request."""
    names: Sequence[str] = ()
    required: Sequence[str] = ()
    by_name: bool = False
    """True if a map, a form or a query fills the parameters. Else only the first can be set."""
    positions: Sequence[str] | None = None
    """The parameters that the items of a list fill. None if a list is the first argument."""
    text_types: Mapping[str, str] = field(default_factory=dict)
    """The name of the type to which text is converted, for each parameter that has one."""
    takes_bytes: bool = False
    """True if the request is annotated exactly ``bytes``."""
    validates: bool = False

    async def payload_of(self, body: bytes, content_type: bytes, query: bytes) -> Any:
        """Return the payload for a request. Raise Refusal if it does not fit the function."""
        asked = self._query_parts(query) if query and self.names else []
        try:
            payload = decode_body(body, content_type)
        except Refusal:
            media_type = media_type_in(content_type)
            if media_type == FORM:
                payload = self._from_form((await read_form(body, content_type)).parts)
            elif media_type == URL_ENCODED and self._is_form(body):
                payload = self._arguments(url_encoded_parts(body))
            elif self.takes_bytes:
                payload = body
            elif asked and not body:
                return self._from_named(asked)
            else:
                raise
        else:
            if self.takes_bytes and type(payload) is not bytes and not self._is_validated(payload):
                payload = body
            elif type(payload) is bytes and not self.takes_bytes:
                payload = self._as_first_argument(payload)
        return self._with_query(payload, asked) if asked and self.by_name else payload

    def _is_form(self, body: bytes) -> bool:
        """Return True if a body is the URL-encoded form that its type says. curl sends files and
        mistyped JSON under that type, too."""
        if not self.by_name or not is_url_encoded(body):
            return False
        return not self.takes_bytes or body.startswith(
            tuple(f"{name}=".encode() for name in self.names)
        )

    def _is_validated(self, value: Any) -> bool:
        """Return True if pydantic gets this JSON value, although the request is ``bytes``."""
        if self.by_name and type(value) is dict:
            return not self.required or any(name in value for name in self.names)
        return self.validates and type(value) is str

    # --- what the documents show ------------------------------------------------------------------

    def form_with_files(self) -> Schema | None:
        """Return the schema of the form that carries the function's files. Return None if it takes
        no file, or if one file is its whole request."""
        whole = sole_choice(self.schema)
        if self.names and is_list(whole):
            whole = {**self._parameters(), "required": self.names[:1]}
        return whole if file_fields(whole) else None

    def query_names(self) -> list[str]:
        """Return the parameters, other than files, that a query can add to a body."""
        files = file_fields(self.schema)
        return [name for name in self.names if self.by_name and name not in files]

    # --- forms ------------------------------------------------------------------------------------

    def _from_form(self, parts: list[Part]) -> Any:
        is_sole_file = len(parts) == 1 and has_file(parts[0])
        takes_map = any(one.get("type", "object") == "object" for one in choices_of(self.schema))
        if takes_map and not self.by_name:
            return self._whole_form(parts, is_sole_file)
        if is_sole_file and parts[0].name not in self.names:
            return self._as_first_argument(parts[0].content)
        if not self.by_name:
            self._check_one_value(parts)
        return self._from_named(parts)

    def _whole_form(self, parts: list[Part], is_sole_file: bool) -> Any:
        whole = sole_choice(self.schema)
        if is_sole_file:
            name = parts[0].name
            if name not in file_fields(whole) or {*whole.get("required", ())} - {name}:
                return parts[0].content
        fields = fields_of(parts, whole, {})
        if not fields and "properties" not in whole:
            raise Refusal(400, f"the form has no file and no field: {_SEND_A_FILE}")
        return fields

    def _as_first_argument(self, file: bytes) -> Any:
        for name in self.names[:1]:
            schema = field_of(self._parameters(), name)
            if is_list(schema) and is_file(part_of(schema)):
                return {name: [file]} if self.by_name else [file]
        return file

    def _check_one_value(self, parts: list[Part]) -> None:
        """Raise Refusal unless the parts are one value for the first parameter."""
        self._refuse_later_parameters(parts, "form")
        is_one = len(parts) == 1 or any(map(is_list, choices_of(self.schema)))
        lacks_file = is_file(sole_choice(self.schema)) and not any(map(has_file, parts))
        if not (parts and is_one) or lacks_file or any(p.name not in self.names for p in parts):
            found = "several parts" if len(parts) > 1 else "no file"
            fix = f"{_SEND_A_FILE}, or JSON; {_UNPACK}"
            raise Refusal(400, f"the form has {found}, but the function takes one value: {fix}")

    # --- queries ----------------------------------------------------------------------------------

    def _query_parts(self, query: bytes) -> list[Part]:
        parts = [part for part in url_encoded_parts(query) if part.name in self.names]
        if not self.by_name:
            self._refuse_later_parameters(parts, "query")
        return parts

    def _with_query(self, payload: Any, parts: list[Part]) -> Any:
        """Add the arguments of a query for the parameters that the body's payload leaves open."""
        if type(payload) is dict:
            return payload | self._arguments([part for part in parts if part.name not in payload])
        names, items = self.names, [payload]
        if self.positions is not None:
            names = self.positions
            items = payload if type(payload) is list else [] if payload is None else items
        given = dict(zip(names, items, strict=False))
        added = self._arguments([part for part in parts if part.name not in given])
        if added and len(items) > len(names):
            problem = f"the query cannot set {quoted(next(iter(added)))} if the body fills *args"
            raise Refusal(400, f"{problem}: give the function a list parameter instead")
        return given | added if added else payload

    # --- parts by name ----------------------------------------------------------------------------

    def _refuse_later_parameters(self, parts: list[Part], source: str) -> None:
        for part in parts:
            if part.name in self.names[1:]:
                problem = f"the {source} cannot set {quoted(part.name)}"
                raise Refusal(400, f"{problem}, because the function takes one value; {_UNPACK}")

    def _from_named(self, parts: list[Part]) -> Any:
        arguments = self._arguments(parts)
        if self.by_name:
            return arguments
        if not arguments:
            raise Refusal(400, f"no argument for {self.names[0]!r}: its field is empty")
        return arguments[self.names[0]]

    def _arguments(self, parts: list[Part]) -> dict[str, Any]:
        return fields_of(parts, self._parameters(), self.text_types)

    def _parameters(self) -> Schema:
        """Return the schema of the parameters that a caller can set, as an object."""
        return self.schema if self.by_name else {"properties": {self.names[0]: self.schema}}
