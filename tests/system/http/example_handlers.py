"""Functions with all kinds of parameters, for the curl commands of the overview."""

from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Annotated, Literal
from uuid import UUID

from pydantic import BaseModel, Field, HttpUrl

from balancer import task


class Colour(Enum):
    RED = "red"


class Order(BaseModel):
    count: int = Field(gt=1)
    day: date


class Bounds(BaseModel):
    share: float = Field(gt=0, lt=1)
    debt: int = Field(lt=-3)
    dozens: int = Field(gt=30, multiple_of=12)
    price: Decimal = Field(gt=10)
    long: str = Field(min_length=8)
    short: str = Field(max_length=2)
    orders: list[Order] = Field(min_length=2)
    maybe: Annotated[int, Field(ge=7)] | None
    quoted: Literal["it's"]


class Examples:
    @task(validate=True)
    def order(self, order: Order):
        return "ran"

    @task(validate=True)
    def bounds(self, bounds: Bounds):
        return "ran"

    @task(validate=True)
    def formats(self, at: datetime, start: time, length: timedelta, key: UUID, link: HttpUrl):
        return "ran"

    @task(validate=True)
    def form(self, file: bytes, day: date, count: Annotated[int, Field(gt=1)]):
        return "ran"

    @task
    def optional(self, text: str | None):
        return "ran"

    @task
    def nothing(self):
        return "ran"

    @task(validate=True)
    def pattern(self, code: Annotated[str, Field(pattern="^[A-Z]{3}$")], count: int):
        return "ran"

    @task
    def untyped(self, width, size: list, options: dict):
        return "ran"

    @task
    def converted(self, size: tuple[int, int], order: Order):
        return "ran"

    @task
    def day(self, day: date):
        return "ran"

    @task
    def colour(self, colour: Colour):
        return "ran"

    @task
    def size(self, size: tuple[int, int]):
        return "ran"

    @task
    def crop(self, file: bytes, size: tuple[int, float], colour: Colour):
        return "ran"

    @task
    def anything(self, value):
        return "ran"
