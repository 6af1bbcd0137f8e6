"""What the source of a handler says about it. The handler is not imported."""

from pathlib import Path

import pytest

from balancer.web.gateway.handler_source import Description, describe

LIST_OF_TEXT = {"type": "array", "items": {"type": "string"}}

SOURCE = '''
raise SystemExit("this module must not be imported")

def typed(request: int | None) -> dict[str, float]:
    """Say what it does."""

def other(request: "Picture") -> Picture: ...

class Model:
    """A model."""
    def batch(self, requests: list[str]) -> list[bool]: ...

class Callable:
    def __call__(self, request: bool): ...

async def pieces(request: int) -> AsyncGenerator[str, None]:
    while request:
        yield "piece"

def list_of_pieces(request: int) -> list[str]:
    def pieces():
        yield "piece"
    return [*pieces()]

alias = typed
'''


@pytest.mark.parametrize(
    ("attribute", "expected"),
    [
        (
            "typed",
            Description(
                "Say what it does.",
                {"anyOf": [{"type": "integer"}, {"type": "null"}]},
                {"type": "object", "additionalProperties": {"type": "number"}},
            ),
        ),
        ("other", Description()),
        ("Model", Description("A model.", {"type": "string"}, {"type": "boolean"})),
        ("Callable", Description("", {"type": "boolean"}, {})),
        (
            "pieces",
            Description("", {"type": "integer"}, LIST_OF_TEXT, has_pieces=True),
        ),
        ("list_of_pieces", Description("", {"type": "integer"}, LIST_OF_TEXT)),
        ("alias", Description()),
        ("missing", Description()),
    ],
)
def test_a_handler_is_described(tmp_path: Path, attribute: str, expected: Description) -> None:
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "described.py").write_text(SOURCE)
    found = describe(f"package.described:{attribute}", attribute, [str(tmp_path)])
    assert found == expected


@pytest.mark.parametrize("text", ["def broken(", "\0", "(" * 10_000])
def test_a_source_that_cannot_be_read(tmp_path: Path, text: str) -> None:
    (tmp_path / "broken_source.py").write_text(text)
    assert describe("broken_source:handle", "", [str(tmp_path)]) == Description()


def test_a_class_without_a_file() -> None:
    assert describe("tests.no_such_module:Api", "echo", []) == Description()
    assert describe(None, "", []) == Description()
