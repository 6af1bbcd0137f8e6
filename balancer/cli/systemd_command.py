"""The command ``systemd``: print a unit file that runs the cluster with the given arguments."""

import math
import os
import re
import shutil
import sys
from collections.abc import Mapping, Sequence

from balancer.cli.arguments import OK, parse_cluster
from balancer.cli.cluster_commands import STOP_MARGIN_S
from balancer.config.addresses import unix_path_of
from balancer.config.cluster import Config, load
from balancer.config.config_error import ConfigError
from balancer.config.options import VARIABLES
from balancer.control.discovery import user_name
from balancer.text.printable_text import quoted
from balancer.text.run_and_install_commands import PROGRAM

START_MARGIN_S = 15
_VARIABLES = (*VARIABLES, "PYTHONPATH")
"""The variables to copy into the unit. Others may hold secrets, and every user can read a unit."""


def print_unit(argv: Sequence[str], environ: Mapping[str, str]) -> int:
    """Print a systemd unit file. Raise ConfigError if the arguments would not start a cluster."""
    is_for_user = "--user" in argv
    argv = [word for word in argv if word != "--user"]
    arguments = parse_cluster(argv, "systemd")
    config = load(arguments.flags, arguments.handlers, environ)
    user = environ.get("SUDO_USER") if os.getuid() == 0 else None
    lines = [
        *_instructions(config, is_for_user),
        "[Unit]",
        f"Description=failover-cluster {config.name}",
        "After=network.target",
        "",
        "[Service]",
        *([] if is_for_user else [f"User={user or user_name(os.getuid()).lstrip('#')}"]),
        *([] if is_for_user else _runtime_directories(config)),
        *_start(argv, environ),
        *_supervision(config),
        "",
        "[Install]",
        f"WantedBy={'default' if is_for_user else 'multi-user'}.target",
    ]
    print("\n".join(lines), flush=True)
    return OK


def _instructions(config: Config, is_for_user: bool) -> list[str]:
    unit = "failover-cluster" + ("" if config.name == Config().name else f"-{config.name}")
    folder = "~/.config/systemd/user" if is_for_user else "/etc/systemd/system"
    systemctl = "systemctl --user" if is_for_user else "systemctl"
    lingering = "#   loginctl enable-linger  # or it stops at logout, and does not start at boot"
    return [
        f"# Save as {folder}/{unit}.service, then:",
        f"#   {systemctl} daemon-reload && {systemctl} enable --now {unit}",
        *([lingering] if is_for_user else []),
    ]


def _runtime_directories(config: Config) -> list[str]:
    """Return the RuntimeDirectory= lines for the cluster's directories in /run, which only root can
    create. systemd removes them at the end, so those of other programs are left out."""
    http = unix_path_of(config.http or "")
    paths = (config.bind.removeprefix("ipc://"), f"{config.runtime_dir}/", http)
    names = {found[1] for path in paths if (found := re.match(r"/run/([\w.-]+)/[^/]*$", path))}
    return [
        f"RuntimeDirectory={name}"
        for name in sorted(names)
        if name in (config.name, "failover-cluster") or not os.path.exists(f"/run/{name}")
    ]


def _start(argv: Sequence[str], environ: Mapping[str, str]) -> list[str]:
    directory = _working_directory(environ)
    program = [os.path.normpath(os.path.join(directory, sys.argv[0]))]
    if not os.path.exists(program[0]):  # ".." after a link
        program = [os.path.abspath(sys.argv[0])]
    # systemd replaces variables in the arguments, but not in the path of the executable.
    words = [sys.executable, *(word.replace("$", "$$") for word in (*program, *argv))]
    if PROGRAM.startswith("failover-cluster"):
        words[:2] = program
    variables = [f"{name}={environ[name]}" for name in _VARIABLES if environ.get(name)]
    if directory != os.getcwd():  # a reload follows the link only if the launcher knows it
        variables.append(f"PWD={directory}")
    return [
        f"WorkingDirectory={_escaped(directory)}",
        *(f"Environment={_quoted(variable)}" for variable in variables),
        f"ExecStart={' '.join(map(_quoted, words))}",
    ]


def _supervision(config: Config) -> list[str]:
    kill = shutil.which("kill", path=os.defpath)
    reload = f"{kill} -HUP $MAINPID" if kill else '/bin/sh -c "kill -HUP ${MAINPID}"'
    return [
        f"ExecReload={reload}",
        # A cluster without workers of its own may wait for the first one for any length of time.
        f"Type={'notify' if config.worker_slots() else 'exec'}",
        f"TimeoutStartSec={math.ceil(config.startup_timeout_s + START_MARGIN_S)}",
        "# Only the launcher gets SIGTERM. It lets the workers finish their requests.",
        "KillMode=mixed",
        f"TimeoutStopSec={math.ceil(config.stop_timeout_s + STOP_MARGIN_S)}",
        "# The launcher replaces a worker that is killed for lack of memory.",
        "OOMPolicy=continue",
        "Restart=on-failure",
        "RestartSec=2",
        "# Exit code 2 means a wrong configuration.",
        "RestartPreventExitStatus=2",
        "# With PrivateTmp=yes, commands such as status need a --runtime-dir outside /tmp above.",
    ]


def _working_directory(environ: Mapping[str, str]) -> str:
    """Return the current directory without resolving symbolic links, such as one to a release."""
    named = os.path.normpath(environ.get("PWD", ""))
    return named if os.path.isabs(named) and os.path.realpath(named) == os.getcwd() else os.getcwd()


def _escaped(text: str) -> str:
    if not text.isprintable():
        raise ConfigError(f"a unit file cannot hold {quoted(text)}: use printable characters only")
    return text.replace("%", "%%")


def _quoted(word: str) -> str:
    """Quote one word for a unit file, as systemd.syntax(7) describes."""
    word = _escaped(word)
    if re.fullmatch(r"[\w%$@+=:,./\[\]-]+", word):
        return word
    return '"' + word.replace("\\", "\\\\").replace('"', '\\"') + '"'
