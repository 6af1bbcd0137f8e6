"""Call a handler with the arguments in a request.

The modules that read a signature are slow to import, so a worker loads them only when its function
or a request needs them.
"""

from collections.abc import Callable
from functools import cached_property, lru_cache, partial
from typing import Any

from balancer.errors.handler import BadRequest
from balancer.protocol.values.call_payloads import ExactCall, Words
from balancer.worker.before_call import mark_before_call
from balancer.worker.contract.exact_calls import check_arguments
from balancer.worker.loading.handler_import import is_bare
from balancer.worker.task import validate_option_of
lazy from balancer.worker.contract.binding import Binding
lazy from balancer.worker.contract.expected import Expected
lazy from balancer.worker.contract.http_arguments import HttpArguments
lazy from balancer.worker.contract.models import Models
lazy from balancer.worker.contract.plain_types import needs_conversion
lazy from balancer.worker.contract.results import result_filter
lazy from balancer.worker.contract.texts import read_word
lazy from balancer.worker.contract.validation import argument_validator
lazy from balancer.worker.loading.parameters import Arguments


class Outside:
    """A request whose caller is no Python program, so that it must fit the annotations."""

    __slots__ = ("is_http", "request")

    def __init__(self, request: Any, is_http: bool = False) -> None:
        self.request, self.is_http = request, is_http


class Contract:
    """What one function takes and returns. For ``batch()``, that is one item of its lists."""

    def __init__(self, call: Callable[..., Any], *, is_batch: bool, has_chunks: bool) -> None:
        """Raise UnknownHandler if the function has ``validate=True``, which cannot be applied."""
        self.call, self._is_batch = call, is_batch
        self._check_exact_call = lru_cache(maxsize=64)(partial(check_arguments, call, is_batch))
        self._validate: Callable[[Arguments, bool], Arguments] | None = None
        self._converted: list[Expected] = []
        """The parameters whose annotations say something about a value from outside."""
        self.models: Models | None = None
        """What rebuilds a Python caller's models and dataclasses."""
        self.declared: Callable[[Any], Any] | None = None
        """Returns a result with only the fields that the return annotation declares."""
        validate = validate_option_of(call)
        self.is_bare = is_bare(call) and not validate
        """True if the function gets any plain value as it is."""
        self.takes_bytes = False
        """True if a body that is valid JSON may be a file for the first parameter."""
        if self.is_bare:
            return
        binding = self._binding
        self.takes_bytes = binding.first.kinds == [bytes]
        if validate:
            self._validate = argument_validator(
                call, is_batch=is_batch, is_open=bool(binding.opened)
            )
        elif binding.checks:
            self._converted = [one for one in binding.expected.values() if one.hint is not Any]
        if binding.checks:
            self.models = Models([one.written for one in binding.expected.values()], bool(validate))
        if validate is not False:
            self.declared = result_filter(call, has_items=is_batch or has_chunks)

    @cached_property
    def _binding(self) -> Binding:
        return Binding(self.call, is_batch=self._is_batch)

    @cached_property
    def _http(self) -> HttpArguments:
        return HttpArguments(self._binding)

    def prepare(self, *, has_short_limit: bool, serves_http: bool) -> None:
        """Import what a correct request needs. Under a short time limit, also import pydantic for
        wrong requests: inside a request, the import would kill each new worker in turn."""
        if serves_http:
            _ = self._http
        for one in self._converted:
            if has_short_limit or needs_conversion(one.hint):
                _ = one.converter

    def taking_requests(self) -> Callable[[Any], Any]:
        """Return a function that takes one request, and calls the user's with its arguments."""
        call, arguments_from = self.call, self.arguments_from
        is_direct = self.is_bare or not (self._validate or self._binding.unpacked)
        special = (ExactCall, Outside) if self.is_bare else (ExactCall, Outside, dict)

        def call_with_arguments(request: Any) -> Any:
            if is_direct and not isinstance(request, special):
                return call(request)
            items, named = arguments_from(request)
            return call(*items, **named)

        return call_with_arguments

    def arguments_from(self, request: Any) -> Arguments:
        """Return the positional and the keyword arguments for a request, or raise BadRequest."""
        try:
            if is_outside := type(request) is Outside:
                request = (
                    self._http.payload_of(request.request) if request.is_http else request.request
                )
            if is_exact := isinstance(request, ExactCall):
                arguments: Arguments = request, request.pop()
                # This is checked before the call, because a decorator could do some work before the
                # TypeError, or catch it.
                self._check_exact_call(len(request), *arguments[1])
                if type(request) is Words:
                    arguments = self._binding.each(read_word, arguments)
            else:
                arguments = self._binding.arguments_from(request)
            if self._validate is not None:
                return self._validate(arguments, is_exact and not is_outside)
            if is_outside and self._converted:
                return self._binding.each(Expected.converted, arguments)
        except BadRequest as error:
            mark_before_call(error)
            raise
        return arguments

    def item_from(self, request: Any) -> Any:
        """Return one request as an item of the list that ``batch()`` gets, or raise BadRequest."""
        if self.is_bare and not isinstance(request, ExactCall | Outside):
            return request
        return self.arguments_from(request)[0][0]
