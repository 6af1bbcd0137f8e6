"""A model's field keeps its value in a call by ``client.function``, or the call is refused."""

import pytest

from tests.support.web.direct_requests import Served

pytestmark = pytest.mark.needs("pydantic")

SOURCE = """
from pydantic import AliasChoices, BaseModel, Field
class User(BaseModel):
    name: str = Field("default", {aliases})
    {line}
    model_config = dict({config})
class Team(BaseModel):
    users: list[User]
    {outer_line}
@task(validate=True)
def f(team: Team): return team.users[0].name
f.team = Team(users=[User().model_copy(update=dict(name="ann"))])
"""
INIT = "def __init__(self, **fields): super().__init__(**fields)"
TWO_ALIASES = "validation_alias='read', serialization_alias='written'"
ADVICE = {"aliases": "alias='userName'", "config": "serialize_by_alias=True"}


def answer(aliases="alias='userName'", config="", line="", outer_line=""):
    served = Served(SOURCE.format(**locals()))
    return served.call_exactly(served.function.team)


@pytest.mark.parametrize(
    "model",
    [
        {},
        {"aliases": TWO_ALIASES},
        {"aliases": "validation_alias=AliasChoices('one', 'other')"},
        {"aliases": "", "line": INIT},
        {"config": "populate_by_name=True", "line": INIT},
    ],
)
def test_a_field_keeps_its_value(model):
    assert answer(**model) == "ann"


@pytest.mark.slow
@pytest.mark.parametrize(
    "model",
    [
        {"line": INIT},
        {"outer_line": INIT},
        {"aliases": TWO_ALIASES, "config": "serialize_by_alias=True"},
        {"aliases": "alias='title'", "line": "title: str = Field('boss', alias='job')"},
    ],
)
def test_a_model_that_cannot_read_its_dump_is_refused_with_advice_that_works(model):
    refusal = answer(**model)
    assert refusal.startswith("400: User.name is sent as")
    assert ADVICE["config"] in refusal
    assert answer(**model | ADVICE) == "ann"
