"""Text of others is made harmless for the screen."""

from balancer.cli.top.styled_text import escaped


def test_text_from_peers_becomes_one_line_with_escaped_control_characters() -> None:
    assert escaped("a\x1b[31mb\tc") == r"a\u001b[31mb\tc"
    assert escaped("its stack:\n  one\n  two") == "its stack: (and 2 lines)"
    assert escaped("") == ""
