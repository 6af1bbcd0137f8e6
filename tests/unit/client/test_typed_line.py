"""Keys become lines, and the row that shows a line fits into the terminal."""

import pytest

from balancer.client.typed_line import TypedLine


def typed(keys):
    line = TypedLine()
    line.feed(keys)
    return [*iter(line.take, None)], line


@pytest.mark.parametrize(
    ("keys", "lines"),
    [
        ("one\ntwo\rthr", ["one", "two"]),
        ("\x7fgrößx\x7fe\n", ["größe"]),
        ("one two  \x17three\n", ["one three"]),
        ("wrong\x15right\n", ["right"]),
        ("a\x1b[1;5Db\x1bOAc\x1b[3~\t\x04\n", ["abc"]),
    ],
)
def test_keys_become_lines(keys, lines):
    assert typed(keys)[0] == lines


def test_ctrl_d_in_an_empty_line_ends_the_input():
    with pytest.raises(EOFError):
        typed("one\n\x04")


@pytest.mark.parametrize(
    ("keys", "row"), [("abc", "> abc"), ("abcdefgh", "> defgh"), ("一二三四", "> 三四")]
)
def test_a_row_has_the_end_of_the_line_and_room_for_the_cursor(keys, row):
    assert typed(keys)[1].row("> ", 8) == row
