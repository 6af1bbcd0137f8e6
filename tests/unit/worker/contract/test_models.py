"""A Python caller's models and dataclasses arrive as the objects that were sent."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import pytest
from pydantic import AfterValidator, BaseModel, Field, HttpUrl, PositiveInt

from tests.support.web.direct_requests import Served


class Price(BaseModel):
    cents: Annotated[int, AfterValidator(lambda euros: euros * 100)]


class Offer(Price):
    link: HttpUrl
    top_k: PositiveInt = Field(3, alias="topK")


@dataclass
class Cart:
    prices: list[Price]
    folder: str = ""


@dataclass
class Doubled:
    size: int

    def __post_init__(self):
        self.size *= 2


OFFER = Offer(cents=2, link="https://example.com/", topK=5)


def taking(annotation, decorator=""):
    return Served(f"from {__name__} import *\n{decorator}\ndef f(a: {annotation}): return repr(a)")


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        ("Price", Price(cents=2)),
        ("Price", OFFER),
        ("Price | None", Price.model_construct(cents="wrong")),
        ("dict[str, list[Price]]", {"a": [Price(cents=2), OFFER]}),
        ("Cart", Cart([Price(cents=2)], Path("a"))),
        ("Doubled", Doubled(1)),
        ("Price", {"cents": 2}),
        ("str", Path("a")),
    ],
    ids=str,
)
def test_an_object_arrives_unchanged_whatever_its_validators_do(annotation, value):
    served = taking(annotation)
    assert served.call(value) == served.call_exactly(a=value) == repr(value)


@pytest.mark.parametrize(("annotation", "options"), [("Any", ""), ("Price", "validate=False")])
def test_a_model_is_not_built_without_an_annotation_that_counts(annotation, options):
    assert taking(annotation, f"@task({options})").call(Price(cents=2)) == "{'cents': 200}"
