"""Serve functions whose annotations name the classes of these tests."""

from tests.support.web.direct_requests import Served

PLAIN = """
import enum
from collections import deque
from dataclasses import InitVar, dataclass, field
from datetime import date
from decimal import Decimal
from pathlib import Path

class Mode(enum.Enum):
    KEEP = "keep"
class Level(enum.IntEnum):
    HIGH = 2
class Options(TypedDict):
    size: int
    note: NotRequired[str]
class Dated(TypedDict):
    day: date
class Pair(NamedTuple):
    left: int
    right: int
@dataclass
class Point:
    x: int
    y: int = 0
@dataclass
class Box[T]:
    item: T
class Reader(Protocol):
    def read(self): ...
@dataclass
class Loose:
    day: date
    frame: Unknown
    reader: Reader | None = field(default=None, repr=False)
type Tree = int | list[Tree]
type Days = date | list[Days]
Id = NewType("Id", int)
"""
MODELS = """
from pydantic import *

class Query(BaseModel):
    text: str
    top_k: int = Field(3, alias="topK")
class Search(BaseModel):
    terms: dict = Field(alias="a")
class Page[T](BaseModel):
    items: list[T]
class Price(BaseModel):
    cents: Annotated[int, AfterValidator(lambda euros: euros * 100)]
class Open(BaseModel, extra="allow"):
    name: str = ""
"""


def taking(parameters, decorator="", classes=PLAIN):
    """Serve a function that returns the ``repr`` of its arguments, without the brackets."""
    function = f"def f({parameters}): return repr([*locals().values()])[1:-1]"
    return Served(f"{classes}\n{decorator}\n{function}")
