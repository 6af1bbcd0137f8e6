"""A decorator or a validator that makes the first argument from a sole file gets its bytes."""

import pytest

from tests.support.web.direct_requests import Served

pytestmark = pytest.mark.needs("pydantic")

DECORATED = """
def inner(rows: list[int]): return rows
@functools.wraps(inner)
def f(rows): return inner([*map(int, rows.split())])
"""
VALIDATED = """
from pydantic import *
@task(validate=True)
def f(rows: {}): return rows
"""


@pytest.mark.parametrize("name", ["rows", "file"])
@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (DECORATED, [1, 2]),
        (VALIDATED.format("Annotated[list[int], BeforeValidator(lambda b: b.split())]"), [1, 2]),
        (VALIDATED.format("Annotated[list[bytes], AfterValidator(len)]"), 1),
    ],
)
def test_a_sole_file_is_shaped_only_for_the_annotation_that_gets_it(source, expected, name):
    assert Served(source).multipart([(name, b"1 2")]) == expected
