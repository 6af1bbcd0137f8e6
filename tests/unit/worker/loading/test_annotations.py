"""The annotations of a handler are evaluated."""

from dataclasses import dataclass
from functools import partial
from typing import Annotated

from balancer.worker.loading.annotations import evaluate, names_of, resolve


@dataclass
class Picture:
    width: int


def resize(size: int, pictures: list[Picture] | None = None): ...


def test_an_annotation_is_evaluated_in_the_module_of_its_function():
    assert resolve("list[Picture]", names_of(partial(resize, 1))) == list[Picture]


def test_only_evaluate_keeps_the_annotated_parts():
    assert evaluate(Annotated[int, "pixels"], {}) == Annotated[int, "pixels"]
    assert resolve(Annotated[int, "pixels"], {}) is int


def test_an_undefined_name_gets_a_placeholder_and_an_error_gives_none():
    assert resolve("dict[str, numpy.ndarray]", {}).__origin__ is dict
    assert resolve("1 / 0", {}) is None
