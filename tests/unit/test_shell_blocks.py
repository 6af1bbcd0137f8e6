"""The manual's shell blocks work with the tools and the shell of macOS."""

import re

import pytest

from tests.support.manual.pages import PAGES

GNU_ONLY = re.compile(
    r"\b(?:sed -[a-zA-Z]*i |grep -\w*P|date -d|stat -c|head -n -|xargs -d|base64 -w|cp -t"
    r"|head -c *\d+[A-Za-z]|pgrep -[a-z]*c|sleep \S+[smh]\b"
    r"|(?:sed|grep|head|tail|sort|cut|ls|cp|mv|rm|mkdir) --\w)"
    r"|(?:^|[|;&(] *)(?:timeout|nproc|setsid|flock|taskset|tac|shuf|ss|ip|watch)\b",
    re.MULTILINE,
)
"""Common commands and flags that macOS lacks. Its ``sed -i`` needs a suffix."""
LITERAL = re.compile(r"<<'(\w+)'\n.*?^\1$|'[^']*'|\"[^\"]*\"", re.MULTILINE | re.DOTALL)
"""Here-documents and quoted text."""
NOT_FOR_ZSH = re.compile(r"(?<!\S)#.*|\S*[*?]\S*|\S+\[\S*", re.MULTILINE)
"""An interactive zsh has no comments, and refuses a command with a pattern that matches no file."""

COMMANDS = "".join(one.text for page in PAGES for one in page.blocks if one.language == "bash")


def traps_in(commands):
    return GNU_ONLY.findall(commands) + NOT_FOR_ZSH.findall(LITERAL.sub("text", commands))


def test_the_commands_of_the_manual_need_neither_gnu_tools_nor_bash():
    assert "sed " in COMMANDS
    assert traps_in(COMMANDS) == []


@pytest.mark.parametrize(
    "line",
    ["head -c 5M x", "pgrep -fc x", "ls  # files", "ls /tmp/*/x", "curl x?y", "pip install .[web]"],
)
def test_a_trap_is_found(line):
    assert traps_in(f"echo 'a # b'\n{line}\n")
