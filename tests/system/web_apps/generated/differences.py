"""All that a cluster does differently from gunicorn and uvicorn, and why.

No entry excuses a result. Each says what the cluster does instead:

- ``OTHER_CLIENTS``: it behaves like the other server only if the client acts in another way.
- ``OTHER_PROGRAMS``: it runs a program as the other server runs a changed one.
- ``OTHER_OUTCOMES``: its client gets something else.
"""

from itertools import takewhile

from tests.system.web_apps.generated.client import Outcome, Response, describe
from tests.system.web_apps.generated.program import Program, size_of

ERROR_TEXT = b"Internal Server Error"


def a_close_inside_a_length_shows_with_the_next_part(program: Program) -> Program:
    """ASGI: only a write tells a closed connection from a half-closed one, and inside a body with a
    Content-Length there is nothing to write ahead. So the application learns of a close after its
    next part, or from TCP's keepalive, which takes a minute. It learns of a reset without a part.
    uvicorn takes every end of the client's data for a disconnect."""
    if "leave" not in program.steps or not program.has_body:
        return program
    place = program.steps.index("leave")
    before, after = program.steps[:place], program.steps[place:]
    has_begun = any(step.startswith("part") for step in before)
    is_inside = has_begun and sum(map(size_of, before)) < (program.content_length or 0)
    silence = takewhile(lambda step: not size_of(step) and not step.startswith("last"), after)
    return program._replace(client="resets") if is_inside and "listen" in silence else program


def an_empty_part_does_not_send_the_head(program: Program) -> Program:
    """WSGI: the head waits for the first part that is not empty, or the first ``write()``, as PEP
    3333 demands. So an error before that gives a 500. gunicorn sends it with an empty part, too."""
    if program.interface != "wsgi":
        return program
    early = [*takewhile(lambda step: not _sends_wsgi_head(step), program.steps)]
    changed = ["nothing" if step == "part 0" else step for step in early]
    return program._replace(steps=changed + program.steps[len(early) :])


def a_second_start_replaces_the_headers(program: Program) -> Program:
    """WSGI: ``start_response`` with ``exc_info`` replaces the headers, as PEP 3333 demands.
    gunicorn sends those of both calls."""
    steps = ["draft bare" if step == "draft" else step for step in program.steps]
    return program._replace(steps=steps)


def a_body_of_204_or_304_is_dropped(program: Program) -> Program:
    """ASGI: it is dropped like that of HEAD, so that the application runs to its end. uvicorn
    raises in ``send``, or sends bytes that the client takes for the next response."""
    if program.interface == "asgi" and not program.has_body:
        return program._replace(method="HEAD")
    return program


def bytes_beyond_the_length_are_dropped(program: Program) -> Program:
    """ASGI: the client gets Content-Length bytes, and the application runs to its end, as in
    gunicorn. uvicorn raises in ``send`` and closes the connection."""
    if program.interface != "asgi" or program.content_length is None or not program.has_body:
        return program
    steps, room_bytes = [], program.content_length
    for step in program.steps:
        kept_bytes = min(size_of(step), room_bytes)
        room_bytes -= kept_bytes
        steps.append(f"{step.split()[0]} {kept_bytes}" if size_of(step) else step)
    return program._replace(steps=steps)


def a_half_closed_connection_gets_its_response(program: Program) -> Program:
    """ASGI: a client that closes only its sending half still waits, as in gunicorn. uvicorn takes
    that for a disconnect."""
    if program.interface != "asgi":
        return program
    steps = ["pause" if step == "half-close" else step for step in program.steps]
    return program._replace(steps=steps)


def the_head_waits_for_the_first_part(program: Program, theirs: Outcome) -> Outcome:
    """ASGI: an application that fails between ``http.response.start`` and its first part gives a
    500, because another worker can take over until then. uvicorn has already sent the head.
    A first part that ends the body short of its Content-Length is such a failure.
    Only the head of server-sent events does not wait."""
    is_sent = any(step.startswith(("part", "last")) for step in _ended(program.steps, theirs))
    if program.interface == "wsgi" or is_sent or theirs.has_left:
        return theirs
    return theirs._replace(response=_error_page(program))


def a_short_body_that_has_not_begun_gives_500(program: Program, theirs: Outcome) -> Outcome:
    """WSGI: a body that ends short of its Content-Length is an error. If no part has left by then,
    as with a list, the client gets a 500. gunicorn sends the body and closes the connection."""
    sent = [*takewhile(lambda step: step != "return list", program.steps)]
    has_begun = any(map(_sends_wsgi_head, _ended(sent, theirs)))
    is_cut = theirs.response is not None and not theirs.response.is_complete
    if program.interface == "wsgi" and is_cut and not has_begun and not theirs.has_left:
        return theirs._replace(response=_error_page(program))
    return theirs


def the_error_page_is_plain_text(program: Program, theirs: Outcome) -> Outcome:
    """Both interfaces have the page of uvicorn. That of gunicorn is HTML."""
    if theirs.response and theirs.response.status.startswith("500"):
        return theirs._replace(response=_error_page(program))
    return theirs


def the_connection_stays_open(program: Program, theirs: Outcome) -> Outcome:
    """After a complete response, the connection serves the next request. gunicorn's sync worker
    closes every connection, and uvicorn does after an exception."""
    is_kept = program.client == "keeps" and not theirs.has_left
    is_complete = theirs.response is not None and theirs.response.is_complete
    return theirs._replace(next_request="answered" if is_kept and is_complete else None)


def _sends_wsgi_head(step: str) -> bool:
    return size_of(step) > 0 or step == "write 0"


def _ended(steps: list[str], outcome: Outcome) -> list[str]:
    return [step for number, step in enumerate(steps) if f"step {number} ended" in outcome.journal]


def _error_page(program: Program) -> Response:
    headers = [f"content-length: {len(ERROR_TEXT)}", "content-type: text/plain; charset=utf-8"]
    body = b"" if program.method == "HEAD" else ERROR_TEXT
    return Response("500 Internal Server Error", headers, describe(body), is_complete=True)


OTHER_CLIENTS = [a_close_inside_a_length_shows_with_the_next_part]
OTHER_PROGRAMS = [
    an_empty_part_does_not_send_the_head,
    a_second_start_replaces_the_headers,
    a_body_of_204_or_304_is_dropped,
    bytes_beyond_the_length_are_dropped,
    a_half_closed_connection_gets_its_response,
]
OTHER_OUTCOMES = [
    the_head_waits_for_the_first_part,
    a_short_body_that_has_not_begun_gives_500,
    the_error_page_is_plain_text,
    the_connection_stays_open,
]
