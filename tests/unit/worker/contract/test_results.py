"""A caller outside Python gets only the fields that the return annotation declares."""

import pytest

from tests.support.web.direct_requests import Served

pytestmark = pytest.mark.needs("pydantic")

KINDS = {
    "dataclass": "@dataclass\nclass User:\n name: str\n@dataclass\nclass Stored(User):\n hash: str",
    "model": "class User(BaseModel):\n name: str\nclass Stored(User):\n hash: str",
}
CLASSES = """
stored = Stored(name="ann", hash="x")
row = {"name": "ann", "hash": "x"}
class Unrelated(BaseModel):
    name: str
    hash: str
class Row(NamedTuple):
    name: str
    hash: str
class Found(TypedDict):
    user: User
@dataclass
class Box[T]:
    user: T
class Team(BaseModel):
    user: User
@dataclass
class Node:
    user: User
    next: Node | None = None
class Aliased(BaseModel, serialize_by_alias=True):
    name: str = Field(serialization_alias="Name")
    hash: str = Field("x", exclude=True)
    @computed_field
    def size(self) -> int: return 3
class MoreAliased(Aliased):
    more: int = 1
class Open(BaseModel, extra="allow"):
    name: str
class MoreOpen(Open):
    hash: str
class Defaults(BaseModel):
    top_k: int = Field(0, validation_alias="topK")
class Tagged(BaseModel):
    name: str
    @model_serializer(mode="wrap")
    def tag(self, dump): return dump(self) | {"type": "tagged"}
class MoreTagged(Tagged):
    hash: str
class Base(BaseModel): ...
class Event(Base):
    name: str
class Price(BaseModel):
    cents: Annotated[int, AfterValidator(lambda euros: euros * 100)]
class Offer(Price):
    margin: int = 1
"""
ANN, WHOLE = {"name": "ann"}, {"name": "ann", "hash": "x"}


@pytest.fixture(params=KINDS)
def serve(request):
    top = "from dataclasses import dataclass\nfrom pydantic import *\n"
    return lambda source: Served(top + KINDS[request.param] + CLASSES + source)


@pytest.mark.parametrize(
    ("annotation", "result", "expected"),
    [
        ("User", "stored", ANN),
        ("User", "row", ANN),
        ("User", "[stored, row]", [ANN, ANN]),
        ("tuple[User, Any]", "(stored, stored)", [ANN, WHOLE]),
        ("tuple[dict, User]", "(row, row)", [WHOLE, ANN]),
        ("User | list", "[row]", [WHOLE]),
        ("list[User] | tuple[dict, int]", "[row, row]", [ANN, ANN]),
        ("User", "Price(cents=1)", {"cents": 100}),
        ("Defaults", "{'error': 'no'}", {"error": "no"}),
        ("Defaults", "{'topK': 1, 'hash': 'x'}", {"topK": 1}),
        ("Tagged", "MoreTagged(**row)", {**ANN, "type": "tagged"}),
        ("Awaitable[User]", "stored", ANN),
        ("User", "Unrelated(**row)", ANN),
        ("User", "Row(**row)", ANN),
        ("'User'", "stored", ANN),
        ("Annotated[User, 'a note']", "stored", ANN),
        ("Optional[User]", "stored", ANN),
        ("User | str", "stored", ANN),
        ("list[User]", "[stored, row]", [ANN, ANN]),
        ("Sequence[User | None]", "(stored, None)", [ANN, None]),
        ("tuple[int, User]", "(1, stored)", [1, ANN]),
        ("dict[str, list[User]]", "{'a': [stored]}", {"a": [ANN]}),
        ("Found", "{'user': stored, 'count': 1}", {"user": ANN, "count": 1}),
        ("Box[User]", "Box(stored)", {"user": ANN}),
        ("Team", "Team(user=stored)", {"user": ANN}),
        ("Team", "{'user': row}", {"user": ANN}),
        ("Node", "Node(row, Node(stored))", {"user": ANN, "next": {"user": ANN, "next": None}}),
        ("RootModel[list[User]]", "RootModel[list[User]]([stored])", [ANN]),
        ("RootModel[list[User]]", "[stored]", [ANN]),
        ("Aliased", "MoreAliased(name='ann')", {"Name": "ann", "size": 3}),
        ("Aliased", "row", ANN),
        ("Open", "MoreOpen(**row, age=5)", ANN | {"age": 5}),
        ("Price", "Offer(cents=2)", {"cents": 200}),
        # These annotations declare every field.
        ("User | Stored", "stored", WHOLE),
        ("SerializeAsAny[User]", "stored", WHOLE),
        ("list[SerializeAsAny[User]]", "[stored]", [WHOLE]),
        ("Open", "row", WHOLE),
        ("dict", "row", WHOLE),
        ("User | dict", "row", WHOLE),
        ("Any", "stored", WHOLE),
        ("Base", "Event(name='ann')", ANN),
        ("User", "{'error': 'not found'}", {"error": "not found"}),
    ],
)
def test_a_result_has_only_the_declared_fields(serve, annotation, result, expected):
    served = serve(f"def f(request) -> {annotation}: return {result}")
    assert served.send(1) == served.json(1) == expected


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("def f(request) -> Iterator[User]: yield from (stored, row)", [ANN, ANN]),
        ("async def f(request) -> AsyncGenerator[User, None]: yield stored", [ANN]),
        ("async def f(request) -> User: return stored", ANN),
        ("class f:\n def batch(self, requests) -> list[User]: return [stored]", ANN),
        ("@task(validate=True)\ndef f(request: int) -> User: return stored", ANN),
        ("@task(validate=False)\ndef f(request) -> User: return stored", WHOLE),
    ],
)
def test_each_kind_of_handler_hides_fields_unless_it_has_validate_false(serve, source, expected):
    assert serve(source).json(1) == expected


def test_a_python_caller_gets_every_field_and_the_result_itself_is_not_changed(serve):
    served = serve("def f(request) -> list[User]: return [stored, row]")
    assert served.json(1) == [ANN, ANN]
    assert served.call(1) == [WHOLE, WHOLE]
