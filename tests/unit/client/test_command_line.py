"""The command line of the client, run in this process: arguments, input and output."""

import math
from typing import Any

import pytest

from balancer.protocol.vocabulary import AttemptFailure, FailedAttempt
from tests.support.client.command_line import knowing, run
from tests.support.fakes.fake_balancer import answered, balancing
from tests.support.ports import free_address

# --- requests as arguments ----------------------------------------------------------------------


def test_each_request_prints_its_answer() -> None:
    with balancing() as up:
        assert run("--connect", up.address, "hello") == (0, "hello\n", "")
        assert run("--connect", up.address, "a", "b") == (0, "a\nb\n", "")


def test_the_address_may_come_from_the_environment() -> None:
    with balancing() as up:
        assert run("hello", CLUSTER_BIND=up.address) == (0, "hello\n", "")
        nobody = free_address()
        assert run("--connect", nobody, "--connect", up.address, "hello")[0] == 0


def test_an_error_goes_to_the_standard_error_and_into_the_exit_status() -> None:
    with balancing(knowing) as up:
        status, output, errors = run("--connect", up.address, "a", "unknown", "b")
    assert (status, output) == (1, "a\nb\n")
    assert errors == (
        "Error 503: Service Unavailable. No downstream server could process this frame.\n"
    )


def test_an_unreachable_address_is_named_in_the_error() -> None:
    address = free_address()
    status, output, errors = run("--connect", address, "--timeout", "50ms", "hello")
    assert (status, output) == (1, "")
    assert f"No balancer answers at {address}" in errors


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (["--cluster", "shop"], "select the cluster with --name NAME or --connect"),
        (["--name", "shop", "--connect", "ipc://a"], "not allowed with"),
        (["--file", __file__, "a"], "either --file or a REQUEST"),
        (["--file", "no such file"], "cannot read 'no such file': No such file"),
        (["--json", "--file", __file__], "is not JSON"),
        (["--timeout", "soon", "a"], "is not a duration"),
        (["--timeout", "0", "a"], "must be longer than 0"),
        (["--connect", "nowhere", "a"], "cannot connect to nowhere"),
        (["--json", "{"], "is not JSON"),
        (["--color"], "unrecognized arguments"),
    ],
)
def test_bad_arguments_are_explained_with_status_2(arguments: list[str], complaint: str) -> None:
    status, output, errors = run(*arguments, CLUSTER_BIND=free_address())
    assert (status, output) == (2, "")
    assert complaint in errors


ANSWERS: list[tuple[Any, str, str | None]] = [
    ("ü", "ü", '"ü"'),
    ({"a": [1, None, True]}, '{"a": [1, null, true]}', '{"a":[1,null,true]}'),
    (b"\x00\xff", '"AP8="', '"AP8="'),
    ({1: {b"k": 2.5}, None: 0}, '{"1": {"aw==": 2.5}, "null": 0}', None),
    ("a\n\tb", "a\n\tb", '"a\\n\\tb"'),
    ({(0, 1): [math.nan, -math.inf]}, '{"[0, 1]": ["nan", "-inf"]}', None),
    ([math.nan], '["nan"]', '["nan"]'),
    ("\x1b[31m\x07\x9b\x7f\r", "\\u001b[31m\\u0007\\u009b\\u007f\\u000d", None),
    ("\u202egnp", "\\u202egnp", '"\\u202egnp"'),
    (["\x9b"], '["\\u009b"]', '["\\u009b"]'),
]
"""What comes, how it is printed, and how with ``--json``."""


def test_control_characters_in_answers_are_escaped_at_a_terminal() -> None:
    with balancing(lambda asked: answered(ANSWERS[int(asked.payload)][0])) as up:
        plain = [text for _, text, _ in ANSWERS]
        shown = run("--connect", up.address, *map(str, range(len(ANSWERS))), is_terminal=True)
        note = "0 is sent as text; --json sends it as a JSON value\n"
        assert shown == (0, "\n".join([*plain, ""]), note)
        as_json = {number: text for number, (*_, text) in enumerate(ANSWERS) if text}
        shown = run("--connect", up.address, "--json", *map(str, as_json))
        assert shown == (0, "\n".join([*as_json.values(), ""]), "")


def test_text_is_unchanged_in_a_pipe() -> None:
    text = "name,count\r\n\x1b[31m\u202e"
    with balancing(lambda _: answered(text)) as up:
        assert run("--connect", up.address, "export") == (0, f"{text}\n", "")


def test_json_requests_are_parsed() -> None:
    with balancing() as up:
        run("--connect", up.address, "--json", '{"a": [1, "x"]}', "null")
        assert [asked.payload for asked in up.asked] == [{"a": [1, "x"]}, None]
        status, output, errors = run("--connect", up.address, "--json", str(2**64), "1")
    assert (status, output) == (1, "1\n")
    assert "cannot be sent" in errors


def test_route_and_key_go_with_each_request() -> None:
    with balancing() as up:
        run("--connect", up.address, "--route", "img", "--key", "ann", "1", "2")
        headers = [(asked.header.route, asked.header.key) for asked in up.asked]
    assert headers == [("img", "ann")] * 2


def test_verbose_prints_the_whole_reply() -> None:
    tried = [FailedAttempt("server2-1", AttemptFailure.DIED, 0.312)]
    with balancing(lambda asked: answered("hi", tried)) as up:
        plain = run("--connect", up.address, "-v", "hello")[1]
        as_json = run("--connect", up.address, "-v", "--json", "1")[1]
    assert plain.splitlines() == [
        "hi",
        "  [status 200, worker server1-1, attempts 2, tried server2-1: died (312.0 ms)]",
    ]
    assert as_json == (
        '{"status":200,"body":"hi","worker":"server1-1","attempts":2,'
        '"tried":[{"worker":"server2-1","why":"died","ms":312.0}]}\n'
    )


# --- requests from a pipe -----------------------------------------------------------------------


def test_each_line_of_a_pipe_is_a_request() -> None:
    with balancing(knowing) as up:
        status, output, errors = run("--connect", up.address, stdin="a\n b \n\nexit\nunknown\nlast")
        assert (status, output) == (1, "a\n b \nexit\nlast\n")
        assert errors.startswith("Error 503")
        assert run("--connect", up.address, stdin="") == (0, "", "")
        assert run("--connect", up.address, "--json", stdin="1\n\n[2]\n") == (0, "1\n[2]\n", "")


def test_a_line_that_cannot_be_sent_does_not_end_the_others() -> None:
    with balancing() as up:
        status, output, errors = run("--connect", up.address, stdin="\udcff\nnext\n")
        assert (status, output) == (1, "next\n")
        status, output, errors = run("--connect", up.address, "--json", stdin="{\n2\n")
        assert (status, output) == (1, "2\n")
    assert "is not JSON" in errors
