"""No command and no configuration file of the manual has a setting without effect.

The reader of ``tests/support/manual`` fails on such a warning, too, but it sees only what starts a
process. This test also covers the commands within sentences, those for systemd, and unused files.
"""

import re
import shlex
from contextlib import chdir
from pathlib import Path

import pytest

from balancer.cli.arguments import parse_cluster
from balancer.cli.help_texts import COMMANDS
from balancer.config import consistency
from balancer.config.json_and_toml import to_toml
from balancer.config.loading import load
from balancer.config.unused_options import unused_options
from balancer.worker.arguments import parse_arguments
from tests.support.manual.pages import MANUAL, README

PROGRAM = r"(?:failover-cluster|run_cluster\.py) "


def commands_of(page):
    """Yield the arguments of each command that configures a cluster or a worker."""
    scripts = [block.text.replace("\\\n", "") for block in page.blocks if block.language == "bash"]
    lines = re.findall(rf"(?<![\w/-]){PROGRAM}([^\n&>|;#]*)", "".join(scripts))
    lines += re.findall(rf"`{PROGRAM}([^`]*)`", page.text)
    for line in lines:
        if re.search(r"…|\b(COMMAND|HANDLER)\b|-h\b|--help|--version|^worker( --key)?$", line):
            continue  # it is only a part of a command, or starts nothing
        line = re.sub(r"^(check|systemd)\b|--user", "", line).strip()
        if line and line.split()[0] not in {*COMMANDS} - {"worker"}:
            yield shlex.split(line)


def is_module_of_the_manual(word):
    return any(block.file_name == f"{word}.py" for page in MANUAL for block in page.blocks)


def warnings_of(words):
    arguments = parse_cluster(words)
    config = load(arguments.flags, arguments.handlers, {})
    Path("printed.toml").write_text(to_toml(config))
    return [*unused_options(config), *unused_options(load({"config": "printed.toml"}, [], {}))]


@pytest.mark.slow
@pytest.mark.parametrize("page", [README, *MANUAL], ids=lambda page: page.name)
def test_a_page_has_no_setting_without_effect(page, tmp_path, monkeypatch, capsys):
    # Let the files of keys, tokens and certificates be missing. The pages are written for Linux.
    monkeypatch.setattr(consistency, "_check_key", lambda _: None)
    monkeypatch.setattr(consistency, "_check_web_access", lambda _: None)
    monkeypatch.setattr("balancer.cli.arguments._may_be_module", is_module_of_the_manual)
    monkeypatch.setattr("sys.platform", "linux")
    monkeypatch.setattr("os.environ", {})
    with chdir(tmp_path):
        Path("cluster.toml").touch()  # a sentence may name it as the reader's own file
        commands = list(commands_of(page))
        for block in page.blocks:
            if block.language == "toml" and block.file_name not in (None, "pyproject.toml"):
                Path(block.file_name).write_text(block.text)
                if not any(block.file_name in words for words in commands):
                    commands.append(["--config", block.file_name])
        for words in commands:
            if words[0] == "worker":
                parse_arguments(words[1:])
                assert capsys.readouterr().err == "", words
            else:
                assert warnings_of(words) == [], words


def test_the_commands_of_the_manual_are_found():
    found = [" ".join(words) for page in (README, *MANUAL) for words in commands_of(page)]
    for part in (
        "--no-restart",
        "worker jobs:resize",
        "--tls-cert",
        "--trusted-proxies",
        "--on dask",
    ):
        assert any(part in line for line in found), part
