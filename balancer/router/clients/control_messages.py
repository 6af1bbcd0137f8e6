"""Handle client messages meant for the balancer itself: greeting, cancel, stream control.

A hello by itself is a greeting, which the balancer answers with the cluster's id and limits. Every
other control message is a hello with a further field, such as ``cancel`` or ``next``.

So for an ordinary request, the balancer has only one field to check.

``docs/reference/protocol.md`` lists the fields, except for three that only this package sends:

- ``"bundles": true`` beside ``next`` allows an answer with several chunks
  (``protocol/wire/bundles.py``).
- ``"silent": true`` beside ``next`` lets a worker with ``--concurrency`` take until the deadline
  for the chunk, as when a web application waits for an event.
- ``"delivered": true`` beside ``close`` says that the HTTP client has received the whole response.
  The request then counts as answered, and not as dropped.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Reason, RequestId, StreamId
from balancer.protocol.wire.client_frames import call_id_in
from balancer.protocol.wire.client_request import ID_LENGTH_MAX
from balancer.protocol.wire.encoding import Blob, WireError, decode_map
from balancer.protocol.wire.request_names import number_in
from balancer.router.clients.open_requests import ClientRequest, once_id_digest
from balancer.router.clients.reply_encoding import encode_refusal, encode_welcome
from balancer.router.core import actions as act
from balancer.router.core import events as ev


class ControlMessages:
    """Turns clients' cancel and stream messages into events, and answers their greetings."""

    def __init__(
        self,
        cluster_run_id: str,
        open_requests: dict[RequestId, ClientRequest],
        boot: str,
        is_ready: Callable[[], bool],
        has_name: Callable[[str], bool | None],
    ) -> None:
        """Create the handler of control messages. It answers a client's greeting with
        ``cluster_run_id``, and adds requests for streamed results to ``open_requests``."""
        self.events: list[ev.Event] = []
        """The events for the core from messages that the balancer also answers at once, such as a
        cancellation. The caller of ``handle`` takes them and clears the list."""
        self._is_ready = is_ready
        self._has_name = has_name
        self._cluster_run_id = cluster_run_id
        self._open_requests = open_requests
        self._boot = boot

    def handle(
        self, request: RequestId, hello: ClientRequest, frames: Sequence[Blob], limits: Limits
    ) -> tuple[ev.Event | None, bytes | None]:
        """Handle a client's greeting, cancel or stream message. Return either an event for the
        scheduling core or an answer to send now; the other is None. A message that is answered now
        may also add to ``events``."""
        try:
            return self._handle(request, hello, frames, limits)
        except WireError as error:
            refusal = act.Refuse(request, Reason.MALFORMED, detail=str(error))
            return None, encode_refusal(refusal, hello.header.id)

    def _handle(
        self, request: RequestId, hello: ClientRequest, frames: Sequence[Blob], limits: Limits
    ) -> tuple[ev.Event | None, bytes | None]:
        if hello.header.begins_stream is True:
            return self._begin_stream(request, hello, frames[0], frames[0]), None
        fields = decode_map(frames[-2])
        begun, continued = _stream_id(fields, "stream"), _stream_id(fields, "next")
        if begun is not None:
            return self._begin_stream(request, hello, frames[0], begun), None
        if continued is not None:
            self._open_requests[request] = hello
            arrival = _to_arrival(request, hello, frames[0], self._boot)
            return ev.ChunkAsked(arrival, continued, fields.get("silent") is True), None
        closed = _stream_id(fields, "close")
        if closed is not None:
            is_delivered = fields.get("delivered") is True
            self.events.append(ev.StreamClosed(hello.client.id, closed, is_delivered))
        elif (kept := _stream_id(fields, "keep")) is not None:
            self.events.append(ev.StreamKept(hello.client.id, kept))
        elif (stops_work := fields.get("cancel") is True) or fields.get("withdraw") is True:
            found = _find_named(self._open_requests, hello)
            self.events += [ev.RequestCancelled(one, stops_work) for one in found]
        is_ready = self._is_ready()
        # Two features work only on a direct connection, and more than four frames mean that the
        # message has come through a proxy. With ``recall``, a client takes back all waiting
        # requests of its connection, to send them elsewhere. Behind a proxy, these would include
        # the requests of other clients. With ``goodbye``, a client asks to be told at shutdown that
        # its unanswered requests have not run. Behind a proxy that could be untrue, because a proxy
        # may drop a reply, or send some requests to another cluster.
        is_direct = len(frames) <= 4
        if fields.get("recall") is True and is_direct and not is_ready:
            self.events.append(ev.RequestsRecalled(hello.client.id))
        if fields.get("goodbye") is True and is_direct:
            refusal = encode_refusal(act.Refuse(request, Reason.DRAINING), None)
            hello.client.goodbye = hello.envelope, refusal
        header = hello.header
        asked = {} if header.route is None else {"serves": self._has_name(header.route)}
        welcome = encode_welcome(self._cluster_run_id, header.id, limits, is_ready, **asked)
        return None, welcome

    def _begin_stream(
        self, request: RequestId, hello: ClientRequest, sender: Any, stream: Any
    ) -> ev.RequestArrived:
        if not stream:
            raise WireError(
                "the field 'stream' may be true only if a frame with the stream's id precedes it"
            )
        self._open_requests[request] = hello
        return _to_arrival(request, hello, sender, self._boot, stream)


def _stream_id(fields: Mapping[str, Any], name: str) -> StreamId | None:
    """Return the stream id in the field ``name`` of a client's message, or None if there is no such
    field. Raise WireError if it is invalid."""
    value = fields.get(name)
    if value is None or (isinstance(value, bytes | str) and 0 < len(value) <= ID_LENGTH_MAX):
        return value
    raise WireError(f"{name} must be bytes or str, with a length of 1 to {ID_LENGTH_MAX}")


def _to_arrival(
    request: RequestId, kept: ClientRequest, sender: Any, boot: str, stream: StreamId | None = None
) -> ev.RequestArrived:
    header = kept.header
    return ev.RequestArrived(
        request,
        kept.client.id,
        len(kept.payload),
        header.timeout_s,
        header.try_timeout_s,
        header.once,
        header.priority,
        once_id_digest(header) if header.once else None,
        header.route,
        sender,
        header.key,
        header.exclusive,
        None if header.outer is None else number_in(header.outer, boot),
        stream,
        module=header.module,
        only_lengthens=header.only_lengthens,
        call=call_id_in(kept.envelope),
        resent=header.resent,
    )


def _find_named(
    requests: Mapping[RequestId, ClientRequest], hello: ClientRequest
) -> list[RequestId]:
    """Return the unanswered requests that a client's cancel message names: those with the same
    connection, routing frames and id."""
    key = hello.client, hello.envelope, hello.header.id
    return [
        request
        for request, (client, envelope, header, _) in requests.items()
        if (client, envelope, header.id) == key
    ]
