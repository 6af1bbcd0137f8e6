"""Write programs whose outcome on gunicorn or uvicorn depends on no race."""

from itertools import product

from hypothesis import strategies as st

from tests.system.web_apps.generated.program import Program, size_of

SIZES = st.sampled_from([1, 0, 5, 1, 700, 70_000, 1_200_000])
METHODS = st.sampled_from(["GET", "POST", "HEAD", "PUT", "DELETE"])
STATUSES = st.sampled_from(
    [
        *("200 OK", "201 Created", "404 Not Found", "503 Service Unavailable"),
        *("204 No Content", "304 Not Modified", "200 Fine, thanks", "299 Unheard Of"),
    ]
)
CLIENTS = st.sampled_from(["closes", "keeps", "resets"])
READS = st.sampled_from(["read all", "read some", "read lines"])
PAUSE = st.just("pause")
RARELY = st.sampled_from([False, False, False, True])


def sized(name):
    return SIZES.map(f"{name} {{}}".format)


def some(*steps, count_max=2):
    return st.lists(st.sampled_from(steps).flatmap(lambda one: one), max_size=count_max)


def perhaps(draw, *steps):
    return [draw(st.sampled_from(steps))] if draw(RARELY) else []


def insert(draw, steps, step, first=0):
    steps.insert(draw(st.integers(first, len(steps))), step)


@st.composite
def requests(draw, interface):
    """Return a program without steps."""
    program = Program(interface, [], draw(METHODS), draw(STATUSES), client=draw(CLIENTS))
    if program.method in ("GET", "HEAD"):
        return program
    upload_bytes = draw(st.sampled_from([0, 3, 2000, 100_000, 1_500_000]))
    return program._replace(upload_bytes=upload_bytes, is_upload_chunked=draw(st.booleans()))


def with_length(draw, program, steps, may_be_wrong=True):
    """Add the steps and a Content-Length, which is missing, right, too short or too long."""
    right = sum(map(size_of, steps))
    wrong = [max(0, right - 1), right // 2, right + 1] if may_be_wrong else []
    is_endless = any(step.startswith("flood") for step in steps)
    length = None if is_endless else draw(st.sampled_from([None, right, None, right, *wrong]))
    return program._replace(steps=steps, content_length=length)


# --- WSGI ---------------------------------------------------------------------------------------


def wsgi_beginning(draw):
    """Return the steps up to and with ``start``."""
    return [*draw(some(READS, PAUSE)), *perhaps(draw, "draft"), "start"]


def wsgi_closing(draw):
    return ["close", *draw(some(PAUSE, count_max=1)), *perhaps(draw, "raise")]


def as_generator(draw, steps):
    """Return before the first part, at the earliest before ``start``."""
    ends = (n for n, step in enumerate(steps) if step.startswith("part") or step == "flood part")
    place = draw(st.integers(0, next(ends, len(steps))))
    return [*steps[:place], "return generator", *steps[place:], *wsgi_closing(draw)]


def as_finished_result(draw, steps):
    kind = draw(st.sampled_from(["list", "file", "buffer"]))
    parts = draw(some(sized("part"), count_max=3))
    return [*steps, f"return {kind}", *parts, *([] if kind == "list" else wsgi_closing(draw))]


@st.composite
def wsgi_with_patient_client(draw):
    program, steps = draw(requests("wsgi")), wsgi_beginning(draw)
    if draw(RARELY):
        steps += draw(some(sized("write"), PAUSE, count_max=3))
    is_generator = draw(st.sampled_from([True, True, False]))
    if is_generator:
        steps += draw(some(sized("part"), sized("part"), PAUSE, READS, count_max=5))
    if program.client != "keeps" and draw(RARELY):
        insert(draw, steps, "half-close")
    for error in perhaps(draw, "raise", "raise", "start", "restart"):
        if error != "restart":
            insert(draw, steps, error, first=0 if error == "raise" else steps.index("start") + 1)
        elif any(map(size_of, steps)):
            steps.append(error)
    steps = as_generator(draw, steps) if is_generator else as_finished_result(draw, steps)
    return with_length(draw, program, steps)


@st.composite
def wsgi_with_leaving_client(draw):
    """How many parts a server takes after the client has left is a race. So there are either none,
    or all at once, or no end of them."""
    program, steps = draw(requests("wsgi")), wsgi_beginning(draw)
    floods = ["flood part", "flood write"] if program.has_body else []
    ending = draw(st.sampled_from(["nothing", "raise", "return list", *floods]))
    if ending == "return list":
        insert(draw, steps, "leave")
        return with_length(draw, program, [*steps, ending, *draw(some(sized("part")))])
    parts = draw(some(sized("part"), PAUSE, count_max=3))
    if ending in floods and draw(st.booleans()):
        steps += parts
    elif parts:
        steps += [*parts, "leave"]
    else:
        insert(draw, steps, "leave")
    return with_length(draw, program, as_generator(draw, [*steps, ending]))


# --- ASGI ---------------------------------------------------------------------------------------

LISTEN, SPAWN = st.just("listen"), st.just("spawn")


def asgi_response(draw):
    """Return the steps from the call to the last part."""
    before = draw(some(READS, PAUSE, LISTEN))
    during = draw(some(sized("part"), sized("part"), PAUSE, READS, LISTEN, count_max=5))
    return [*before, "start", *during, draw(st.one_of(st.just("last 0"), sized("last")))]


@st.composite
def asgi_with_patient_client(draw):
    program, steps = draw(requests("asgi")), asgi_response(draw)
    if program.client != "keeps" and draw(RARELY):
        steps.insert(draw(st.integers(0, len(steps) - 1)), "half-close")
    # uvicorn reports a message that is out of order only while the client is connected.
    misplaced = ["start", "part 1"] if program.client == "keeps" else []
    errors = perhaps(draw, "raise", "raise", "return", *misplaced)
    if errors == ["return"]:
        return with_length(draw, program, steps[: draw(st.integers(0, len(steps) - 1))])
    steps += draw(some(PAUSE, LISTEN, SPAWN, count_max=3))
    for error in errors:
        insert(draw, steps, error)
    return with_length(draw, program, steps)


@st.composite
def asgi_with_leaving_client(draw):
    program, steps = draw(requests("asgi")), asgi_response(draw)
    place = draw(st.integers(0, len(steps) - 1))
    floods = ["flood part"] if program.has_body and "start" in steps[:place] else []
    leaving = draw(st.sampled_from([["leave", "listen"], ["leave"], *([one] for one in floods)]))
    # Whether the rest of the upload can still be read is a race.
    rest = [step for step in steps[place:] if not step.startswith("read")]
    steps = [*steps[:place], *leaving, *rest, *draw(some(SPAWN)), *perhaps(draw, "raise")]
    return with_length(draw, program, steps, may_be_wrong=False)


# --- every combination of a few choices -----------------------------------------------------------
# Hypothesis varies its earlier examples, so a short run misses some of these.

SMALL_STEPS = {
    "wsgi": [
        "start, return list, part 4, part 4",
        "start, write 4, pause, return list, part 4",
        "start, return generator, close, pause",
        "return generator, start, part 4, pause, part 4, pause, part 0, nothing, close, pause",
        "start, return generator, part 0, raise, part 8, close",
        "start, return generator, part 4, raise, part 4, close",
        "start, return generator, part 8, raise, close, raise",
        "draft, start, return generator, part 8, restart, close",
        "start, return file, part 8, close, pause, raise",
    ],
    "asgi": [
        "start, last 8, pause, listen, spawn",
        "start, part 4, listen, part 4, listen, last 0, pause, raise",
        "start, raise, last 8",
        "start, part 4, raise, last 4",
        "start, part 8, raise",
        "start, part 8",
    ],
}
_AFTER_A_PART = ["start", "part 4", "leave", "listen"]
_EVENTS = Program("asgi", [], content_type="text/event-stream")
DISCONNECTS = {
    "before the head": Program("asgi", ["leave", "listen"]),
    "in a chunked body": Program("asgi", _AFTER_A_PART),
    "in a body with a length": Program("asgi", _AFTER_A_PART, content_length=8),
    "before a further part of that": Program(
        "asgi", ["start", "part 4", "leave", "part 1", "listen"], content_length=8
    ),
    "after a body with a length": Program("asgi", _AFTER_A_PART, content_length=4),
    "after the head of HEAD": Program("asgi", _AFTER_A_PART, "HEAD"),
    "before the first event": _EVENTS._replace(steps=["start", "leave", "listen"]),
}
"""Applications that wait for their client to leave, by the moment at which it does."""


def small_programs(interface):
    heads = [("GET", "200 OK"), ("HEAD", "200 OK"), ("DELETE", "204 No Content")]
    choices = product(SMALL_STEPS[interface], heads, [None, 8, 3, 9], ["closes", "keeps"])
    for steps, (method, status), length, client in choices:
        yield Program(interface, steps.split(", "), method, status, length, client=client)
