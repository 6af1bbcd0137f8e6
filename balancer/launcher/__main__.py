"""Run the launcher for a ``Cluster`` object in a Python program.

That program, the *owner*, sends the configuration over a socket. Any further byte asks for an
orderly stop. The cluster is killed when the owner's end of the socket is closed, so it never
outlives its owner.
"""

import json
import os
import socket
import sys

from balancer.config.cluster import Config
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import from_json
from balancer.launcher.launcher import run


def main() -> int:
    """Run the cluster; return the exit code."""
    owner = socket.socket(fileno=int(sys.argv[1]))
    owner.set_inheritable(False)
    os.dup(owner.fileno())  # only our exit closes this copy, and the owner waits for that
    with owner, owner.makefile("rb") as stream:
        line = stream.readline()
        if not line:
            return 0  # the owner has ended already
        settings = json.loads(line)
        config = from_json(settings["config"])
        return run(config, _refuse_reload, owner=owner, import_path=settings["import_path"])


def _refuse_reload() -> Config:
    raise ConfigError(
        "this cluster was started by a Python program, and has no configuration file to reload"
    )


if __name__ == "__main__":
    sys.exit(main())
