"""The words of a command line are read by their annotations."""

import pytest

from tests.unit.worker.contract.annotated import taking


@pytest.mark.parametrize(
    ("parameter", "word", "expected"),
    [
        ("a", "1", 1),
        ("a", "007", "007"),
        ("a", "NaN", "NaN"),
        ("a", '{"a": [true]}', {"a": [True]}),
        ("a", "two words", "two words"),
        ("a=''", "1", "1"),
        ("a=False", "yes", True),
        ("a: str", "1", "1"),
        ("a: int | str", "1", "1"),
        ("a: int", "007", 7),
        ("a: float", "1", 1.0),
        ("a: bool", "off", False),
        ("a: int | None", "null", None),
        ("a: Literal[1, 2]", "2", 2),
        ("a: list[int]", "[1, 2]", [1, 2]),
        ("a: Options", '{"size": 1}', {"size": 1}),
    ],
)
def test_a_word_is_read_by_its_annotation_and_otherwise_as_json(parameter, word, expected):
    served = taking(parameter)
    assert served.words(word) == served.words(a=word) == repr(expected)


@pytest.mark.needs("pydantic")
@pytest.mark.parametrize(
    ("parameters", "words", "named", "expected"),
    [
        ("a, b", ["1"], {"b": "2"}, "1, 2"),
        ("*a: str, **b: int", ["1", "2"], {"c": "3"}, "('1', '2'), {'c': 3}"),
        ("a: Level, b: Decimal", ["2", "1.10"], {}, "<Level.HIGH: 2>, Decimal('1.10')"),
        ("a: Path, b: Point", ["1", '{"x": 1}'], {}, "PosixPath('1'), Point(x=1, y=0)"),
        ("a: int, b", ["one", "2"], {}, "400: a: "),
        ("a, b", ["1"], {}, "400: missing a required argument: 'b'"),
        ("a, b", ["1", "2"], {"c": "3"}, "400: got an unexpected keyword argument 'c'"),
    ],
)
def test_words_are_bound_as_in_python_and_converted(parameters, words, named, expected):
    assert taking(parameters).words(*words, **named).startswith(expected)
