"""An error message says where in a nested value the problem is."""

import pytest

from balancer.protocol.wire.value_paths import at_place, find_problem


@pytest.mark.parametrize(
    ("steps", "text"),
    [
        ([], "bad"),
        (["rows", 3, "when"], "at rows[3].when: bad"),
        (["two words"], "at ['two words']: bad"),
        ([0] * 20 + [1] * 20, f"at {'[0]' * 8}…{'[1]' * 8}: bad"),
    ],
)
def test_a_path_is_written_as_in_python_and_a_long_one_is_shortened(steps, text):
    assert at_place(steps, "bad") == text


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ({"rows": [1, 2]}, ""),
        ({"good": [1], "rows": [1, {"when": None}, None]}, "at rows[1].when: nil value"),
        ({"rows": {None: 1}}, "at rows: nil key"),
    ],
)
def test_the_first_problem_is_found_with_its_place(value, text):
    def problem_of(part, is_key):
        return "" if part is not None else "nil key" if is_key else "nil value"

    assert find_problem(value, problem_of) == text
