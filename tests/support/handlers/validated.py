"""Models, and handlers that take them."""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from functools import partial, wraps
from typing import Annotated, Literal
from uuid import UUID

from pydantic import BaseModel, ConfigDict, Field, field_validator, model_validator

from balancer import task

validated = task(validate=True)


class Language(enum.StrEnum):
    english = "english"
    german = "german"


class Query(BaseModel):
    text: str = Field(max_length=8, description="What to look for")
    top_k: int = Field(2, alias="topK", ge=1, le=77)
    language: Language = Language.english


class Order(BaseModel):
    model_config = ConfigDict(extra="forbid")
    id: UUID
    due: date
    price: Decimal = Field(gt=0)
    queries: list[Query] = Field(default=[], max_length=2)


class Cat(BaseModel):
    kind: Literal["cat"]
    lives: int = Field(9, strict=True)


class Dog(BaseModel):
    kind: Literal["dog"]
    weight: float = math.inf


class Home(BaseModel):
    pet: Annotated[Cat | Dog, Field(discriminator="kind")]
    rooms: dict[str, tuple[int, bool]] | None = None


class Tree(BaseModel):
    name: str
    children: list[Tree] = []

    @field_validator("name")
    @classmethod
    def strip(cls, name):
        if name == "crash":
            raise KeyError(name)
        return name.strip()

    @model_validator(mode="after")
    def has_a_name(self):
        if not self.name:
            raise ValueError("a tree needs a name")
        return self


@dataclass
class Point:
    x: float
    y: float = 0.0


class Models:
    """Answers with the ``repr`` of what it gets."""

    @validated
    def query(self, request: Query):
        return repr(request)

    @validated
    async def order(self, request: Order):
        return repr(request)

    @validated
    def home(self, request: Home):
        return repr(request)

    @validated
    def tree(self, request: Tree):
        return repr(request)

    @validated
    def point(self, request: Point):
        return repr(request)


MODELS = {"query": Query, "order": Order, "home": Home, "tree": Tree, "point": Point}


def passing_on(function):
    @wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


class Shapes:
    @validated
    def several(self, point: Point, times: Annotated[int, Field(ge=1)], *, note=None):
        return [point.x * times, note]

    @task(validate=True, unpack=True)
    def optional(self, size: int = Field(5, le=9)):
        return size

    @validated
    def chunks(self, count: int):
        yield from range(count)

    @validated
    async def async_chunks(self, count: int):
        for number in range(count):
            yield number

    @passing_on
    @validated
    def decorated(self, day: date):
        return day.year

    @validated
    def faulty(self, request: int):
        return Query.model_validate({})

    @validated
    def answer(self, request: int) -> Query:
        return Query(text="a")


class Batches:
    @validated
    def batch(self, trees: list[Tree]):
        return [[tree.name, len(trees)] for tree in trees]


def unconverted(queries: list[Query] | None):
    return type(queries[0]).__name__


@task(validate=False)
def knows_it(point: Point):
    return 1


@validated
def bare(request):
    return 1


@validated
def undefined(request: Missing):  # noqa: F821
    return 1


class UntypedBatch:
    @validated
    def batch(self, requests: list):
        return requests


@validated
def scaled(point: Point, factor: int):
    return point.x * factor


doubled = partial(scaled, factor=2)


class Module:
    """Passes its requests on, as a module of PyTorch does."""

    def __call__(self, request):
        return self.forward(request)

    @validated
    def forward(self, request: Query):
        return 1
