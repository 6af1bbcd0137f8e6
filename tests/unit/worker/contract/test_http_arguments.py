"""The signature of a function decides what a body, a form and a query give it."""

import pytest

from balancer.protocol.bodies.http_call import ESCAPES_MAX
from tests.support.web.direct_requests import Served, returning_arguments

pytestmark = pytest.mark.needs("pydantic")

VALIDATE, UNPACK = "validate=True", "unpack=True"
EMBED = "image: bytes | None = None, audio: bytes | None = None"
THUMB = "picture: bytes, width: int = 128"


def check(answer, expected):
    """Compare with a list of arguments, or with a part of the text of a 400."""
    if isinstance(expected, str):
        assert answer.startswith("400: ")
        assert expected in answer
    else:
        assert answer == repr(expected)


@pytest.mark.parametrize(
    ("parameters", "options", "parts", "expected"),
    [
        (EMBED, VALIDATE, [("audio", b"a")], [None, b"a"]),
        (EMBED, VALIDATE, [("file", b"a")], [b"a", None]),
        (EMBED, "", [("audio", b"a")], [None, b"a"]),
        (EMBED, "unpack=False", [("audio", b"a")], UNPACK),
        ("image=None, audio=None", "", [("audio", b"a")], UNPACK),
        ("job, size: int = 1", "", [("job", "a"), ("size", "5")], UNPACK),
        ("image=None, audio=None", UNPACK, [("audio", b"a")], [None, b"a"]),
        ("files: list[bytes]", "", [("files", b"a")], [[b"a"]]),
        ("files: list[bytes]", "", [("file", b"a")], [[b"a"]]),
        ("files: list[bytes]", UNPACK, [("file", b"a")], [[b"a"]]),
        ("files: list[bytes]", VALIDATE, [("files", b"a"), ("files", b"b")], [[b"a", b"b"]]),
        ("count: int", "", [("count", "5")], [5]),
        ("count: int", "", [("count", "")], "'count'"),
        ("job, size: int = 1", "", [("size", "5")], [{"size": "5"}, 1]),
        ("a: int | str, b", "", [("a", "07"), ("b", "1")], ["07", "1"]),
        ("a: int, b: bool", "", [("a", b"7"), ("b", b"false")], [7, False]),
        ("a: int", UNPACK, [("a", "1"), ("a", "2")], "a takes int, and got a list of 2 items"),
        ("a: int", UNPACK, [("a", "9" * 30)], [10**30 - 1]),
        ("a: int", UNPACK, [("a", "9" * 5000)], "a takes int, and got a text of 5000 characters"),
    ],
)
def test_a_part_fills_the_parameter_of_its_name(parameters, options, parts, expected):
    check(returning_arguments(parameters, options).multipart(parts), expected)


@pytest.mark.parametrize(
    ("parameters", "options", "body", "query", "expected"),
    [
        ("data: bytes", "", b'"a"', "", [b'"a"']),
        ("data: 'bytes'", "", b"data=1", "", [b"data=1"]),
        ("data: bytes", "", b"", "", [b""]),
        ("data: bytes", VALIDATE, b'"a"', "", [b"a"]),
        ("data: bytes", VALIDATE, b"[1]", "", [b"[1]"]),
        ("data: bytes | str", "", b'"a"', "", ["a"]),
        (THUMB, VALIDATE, b"a=b", "width=5", [b"a=b", 5]),
        (THUMB, VALIDATE, b"picture=a&width=6", "width=5", [b"a", 6]),
        (THUMB, VALIDATE, b'{"picture": "a"}', "width=5", [b"a", 5]),
        (THUMB, VALIDATE, b'{"a": 1}', "", [b'{"a": 1}', 128]),
        (THUMB, "", b"a", "width=5", [b"a", 5]),
        (THUMB, "", b"", "picture=a", [b"a", 128]),
        (THUMB, "", b"{}", "", [b"{}", 128]),
        (THUMB, "", b'{"width": 1, "b": 2}', "", [b'{"width": 1, "b": 2}', 128]),
        (THUMB, "", b'{"width": 5}', "", "no argument for 'picture'"),
        (THUMB, "", b'{"picture": "a", "widht": 5}', "", "no parameter 'widht'"),
        (THUMB, "validate=True, unpack=False", b"a", "width=5", UNPACK),
        ("n: int, scan: bytes = b''", "unpack=False", b"a", "n=5", "cannot set 'scan'"),
        ("items: list[int], n: int = 1", VALIDATE, b"[1, 2]", "n=5", [[1, 2], 5]),
        ("count: int", "", b"", "count=5", [5]),
        ("count: int", "", b"", "other=5", "cannot set 'other'"),
        ("request", "", b"1", "_=1&utm_source=a", [1]),
        ("request", "", b"1", "%ff=%ff", "unpack=False"),
        ("request", "unpack=False", b"1", "token=a&%ff=%ff", [1]),
        ("*items", "unpack=False", b"1", "token=a", [(1,)]),
        ("*items, separator=','", "", b"", "separator=a", "cannot set 'separator'"),
        ("request", "", b"a=1", "", [{"a": "1"}]),
        ("count: int", "", b"count=1", "", [1]),
        ("count: int", "", b"other=1", "", "there is no parameter 'other'"),
        ("**options", UNPACK, b"{'a': 'b=c'}", "", "not valid JSON"),
        ("a, b, **options", "", b"[1, 2]", "c=3", "cannot set 'c'"),
        ("a, b: int, /", "", b"1", "b=2", [1, 2]),
        ("a, *more, b=0", UNPACK, b"[1, 2]", "b=3", "cannot set 'b'"),
        ("a, b", "", b"[1, 2, 3]", "b=3", "too many arguments"),
    ],
)
def test_a_body_as_curl_sends_it_and_a_query(parameters, options, body, query, expected):
    check(returning_arguments(parameters, options).post(body, query=query), expected)


@pytest.mark.parametrize("options", ["", UNPACK, VALIDATE])
def test_a_file_as_the_body_is_one_item_of_a_list_of_files(options):
    check(returning_arguments("files: list[bytes]", options).post(b"ab", "image/png"), [[b"ab"]])
    check(returning_arguments("a: bytes | list[bytes]", options).post(b"ab", "image/png"), [b"ab"])


def test_a_form_of_unchecked_checkboxes_gives_the_defaults():
    served = returning_arguments("public: bool = False", UNPACK)
    check(served.multipart([]), [False])
    check(served.url_encoded([]), [False])


@pytest.mark.parametrize("kind", ["", "application/json"])
def test_a_post_without_body_or_query_gives_the_defaults(kind):
    check(returning_arguments("limit: int = 10", UNPACK).post(b"", kind), [10])
    check(
        returning_arguments("limit: int = 10", UNPACK).post(b"", kind, "limt=5"),
        "it can set: limit",
    )
    check(returning_arguments("limit: int = 10").post(b"", kind), [10])
    check(returning_arguments("limit=10").post(b"", kind), "is empty")
    check(returning_arguments(THUMB, UNPACK).post(b"", kind), "no argument for 'picture'")


@pytest.mark.parametrize(
    ("parameter", "options", "query", "expected"),
    [
        ("b=False", UNPACK, "b=weekly", ["weekly"]),
        ("b=False", UNPACK, "b=", [""]),
        ("b=0", UNPACK, "b=0.5", [0.5]),
        ("b=0", UNPACK, "b=1&b=auto", [[1, "auto"]]),
        ("b=0", UNPACK, f"b={'9' * 30}", [10**30 - 1]),
        ("b=None", UNPACK, "b=007", ["007"]),
        ("b: Any = 0", UNPACK, "b=007", ["007"]),
        ("b: int | float", UNPACK, "b=ten", "b takes int | float, and got 'ten'"),
        ("b: int | list[int]", UNPACK, "b=1&b=2", [[1, 2]]),
        ("b: tuple[str, int]", UNPACK, "b=1&b=2", [("1", 2)]),
        ("b: Literal['1', 2]", UNPACK, "b=1", ["1"]),
        ("b: Literal[1, 2]", f"{UNPACK}, {VALIDATE}", "b=2", [2]),
        ("b: Literal[1, 2]", f"{UNPACK}, {VALIDATE}", "b=3", "should be 1 or 2"),
    ],
)
def test_text_is_converted_only_as_far_as_the_parameter_says(parameter, options, query, expected):
    check(returning_arguments(parameter, options).post(b"", "", query), expected)


@pytest.mark.parametrize("file", [b"\x89PNG\r\n", b"\x89PNG\r\n=\xff", b"\xff\xd8\x00=\xff"])
def test_a_picture_under_the_default_type_of_curl_is_not_taken_for_a_form(file):
    check(returning_arguments(THUMB, UNPACK).post(file), [file, 128])
    answer = returning_arguments("picture, width=128", UNPACK).post(file)
    check(answer, "set Content-Type to the file's type")
    assert UNPACK not in answer


def test_a_url_encoded_form_is_bounded():
    for body in b"a=1&" * 1001, b"a=" + b"%" * (ESCAPES_MAX + 1):
        check(returning_arguments("a, b").post(body), "send JSON")


def test_a_batch_of_bytes_gets_the_body():
    source = "class f:\n def batch(self, files: list[bytes]): return files"
    assert Served(source).post(b"12") == b"12"


@pytest.mark.parametrize(("options", "start"), [("", "400"), ("unpack=False", "a")])
def test_a_batch_allows_stray_fields_like_any_function(options, start):
    source = f"class f:\n @task({options})\n def batch(self, texts): return texts"
    assert Served(source).json("a", "token=1").startswith(start)


def test_a_decorator_that_makes_the_bytes_still_gets_json():
    source = "def inner(data: bytes): return data\n"
    source += "@functools.wraps(inner)\ndef f(data): return inner(bytes.fromhex(data))"
    assert Served(source).json("ff") == b"\xff"


@pytest.mark.parametrize("body", [{}, None, False])
def test_a_query_is_not_dropped_if_the_body_is_the_same_argument(body):
    served = returning_arguments("dry_run=False")
    check(served.json(body, "dry_run=true"), "both the body and the query set 'dry_run'")


@pytest.mark.parametrize(
    ("parameters", "options", "expected"),
    [
        ("confirm=False", "", "has the name of the parameter"),
        ("confirm", "", "has the name of the parameter"),
        ("confirm: bool", "", [False]),
        ("confirm: dict", "", [{"confirm": "false"}]),
        ("confirm", "unpack=False", [{"confirm": "false"}]),
        ("form", "", [{"confirm": "false"}]),
    ],
)
def test_a_form_that_may_mean_the_argument_does_not_arrive_whole(parameters, options, expected):
    check(returning_arguments(parameters, options).post(b"confirm=false"), expected)
