"""Handlers, values and applications with lazy imports, aliases and deferred annotations."""

import pytest

from tests.support.web.gateway import gateway

TOP = """
import functools
lazy import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, NotRequired, TypedDict
from balancer import task

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from frameworks import Application, Receive, Scope, Send

type Ids = list[int]
type Maybe[T] = T | None
type File = bytes
type Numbers = Sequence[int]
"""
JOBS = """
def logged[**P, R](function):
    @functools.wraps(function)
    def wrapper(*arguments: P.args, **keywords: P.kwargs) -> R:
        return function(*arguments, **keywords)
    return wrapper

def scale(numbers: Sequence[int], factor: Maybe[int]) -> Sequence[int]:
    return [number * factor for number in numbers]

async def later(numbers: Numbers, factor: int) -> Numbers:
    return scale(numbers, factor)

def shifted(shift: int, numbers: Numbers, factor: int) -> Sequence[int]:
    return scale(numbers, factor + shift)

@task(validate=True)
def checked(numbers: Ids, factor: Maybe[int]) -> Sequence[int]:
    return scale(numbers, factor)

class Scaler:
    def __call__(self, numbers: Sequence[int], factor: int) -> Scaler | Numbers:
        return scale(numbers, factor)

decorated, partial, instance = logged(scale), functools.partial(shifted, 0), Scaler()

class Sizes:
    @task(validate=True)
    def batch(self, files: Files) -> Sequence[int]:
        return [len(file) for file in files]

type Files = list[File]

class Query(TypedDict):
    ids: Ids
    filters: NotRequired[Mapping[str, str]]

@dataclass
class Found[T]:
    ids: Numbers
    extra: Maybe[Scope] = None

def search(query: Query) -> Found[int]:
    return Found([*ids for ids in (query["ids"], json.loads("[9]"))])
"""
SHOP = """
def wsgi(environ: Scope, start_response: Send) -> Iterator[bytes]:
    start_response("200 OK", [("Content-Type", "text/plain")])
    yield b"hello"

async def asgi(scope: Scope, receive: Receive, send: Send) -> None:
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"hello"})

def create_app(settings: Mapping[str, str] | None = None) -> Application:
    return asgi
"""


@pytest.fixture
def serve(tmp_path):
    (tmp_path / "jobs.py").write_text(TOP + JOBS)
    (tmp_path / "shop.py").write_text(TOP + SHOP)
    return lambda *options: gateway(*options, "--workers", "1", workers=1, cwd=tmp_path)


@pytest.mark.parametrize(
    "name", ["scale", "later", "checked", "decorated", "partial", "Scaler", "instance"]
)
def test_a_query_fills_the_parameters_of_each_kind_of_handler(serve, name):
    with serve(f"jobs:{name}") as api:
        assert api.post("/?numbers=7&factor=2", b"").json == [14]


def test_a_batch_takes_a_file(serve):
    form = b'--x\r\nContent-Disposition: form-data; name="f"; filename="f"\r\n\r\nabc\r\n--x--\r\n'
    with serve("jobs:Sizes") as api:
        assert api.post("/", form, content_type="multipart/form-data; boundary=x").json == 3


def test_values_arrive_and_the_api_page_shows_their_fields(serve):
    with serve("jobs:search") as api:
        assert api.post("/", {"ids": [7]}).json == {"ids": [7, 9], "extra": None}
        operation = api.get("/openapi.json").json["paths"]["/"]["post"]
    for part in (operation["requestBody"], operation["responses"]["200"]):
        fields = part["content"]["application/json"]["schema"]["properties"]
        assert fields["ids"] == {"type": "array", "items": {"type": "integer"}}


@pytest.mark.parametrize("name", ["wsgi", "asgi", "create_app"])
def test_an_application_answers(serve, name):
    with serve("--app", f"shop:{name}") as api:
        assert api.get("/").text == "hello"
