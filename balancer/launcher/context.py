"""What all parts of the launcher share: its loop, its log, the configuration, exit codes."""

import os
import socket
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from balancer.config.cluster import Config
from balancer.control.balancer_protocol import Command
from balancer.control.runtime_directory import NameTaken, RuntimeDirectory
from balancer.launcher.endpoint_lists import EndpointLists
from balancer.launcher.text_and_json_log import Console
from balancer.process.child_process import NoProcess
from balancer.process.deploy_symlink import DeploySymlink, Release
from balancer.process.event_loop import Loop
from balancer.process.working_directory import WorkingDirectory

# Exit codes of a cluster that has failed.
POOL_FAILED = 1
BAD_CONFIGURATION = 2
CANNOT_BIND = 3


@dataclass(slots=True)
class LauncherContext:
    """The objects that most parts of the launcher need. Only ``config`` is ever replaced."""

    loop: Loop
    console: Console
    config: Config
    """The latest configuration, which applies to processes started from now on."""
    directory: RuntimeDirectory
    send_to_balancer: Callable[[Command], None]
    fail: Callable[[str, int], None]
    """Ends the cluster with an error text and an exit code."""
    import_path: Sequence[str] = ()
    """Where workers look for modules first. Empty: in the current directory."""
    http_socket: socket.socket | None = None
    """The listening socket that systemd has passed on. It replaces the address of ``http``."""
    http_errors: Counter[str] = field(default_factory=Counter)
    """The errors that the HTTP gateway has answered itself, by status. They outlast its process."""
    deploy_symlink: DeploySymlink = field(default_factory=DeploySymlink)
    working_directory: WorkingDirectory = field(default_factory=WorkingDirectory)
    endpoints: EndpointLists = field(default_factory=EndpointLists)

    @property
    def worker_key(self) -> str | None:
        """The key file for connections to workers. Workers on Dask get a secret for this run alone,
        so that the cluster's own key never travels."""
        return self.config.key if self.config.on is None else f"{self.directory.path}/workers.key"

    @property
    def balancer_address(self) -> str:
        """The balancer's address: a private one if the encrypting gateway has the public one."""
        private = f"ipc://{self.directory.path}/clients"
        return private if self.config.clients_need_key else self.config.bind

    def log(self, text: str, level: str = "info") -> None:
        """Log a line about the cluster as a whole."""
        self.console.write("cluster", text, level, event="cluster")

    def release(self) -> Release | None:
        """Return the directory and interpreter for a new worker, or None for the launcher's own.

        A Python program names an ``import_path``, and its workers must run the same code as that
        program.
        """
        return None if self.import_path else self.deploy_symlink.target()

    @property
    def project_path(self) -> str:
        """The directory in which a new worker starts."""
        release = self.release()
        return release.directory if release else self.working_directory.current_path

    @property
    def worker_import_path(self) -> Sequence[str]:
        """Where a new worker looks for modules first. It cannot ask for the path of its working
        directory while that is deleted."""
        return self.import_path or [self.project_path]

    def follow_project(self) -> None:
        """Enter the project's directory again if it was replaced. New processes inherit it."""
        if self.working_directory.follow():
            self.log(f"{self.working_directory.path} was replaced: new processes start there")

    def require_project(self) -> None:
        """Raise NoProcess while the project's path is missing. A worker that started now would stay
        in the deleted directory. Those of an embedded cluster do not depend on it."""
        path = self.working_directory.path
        if not self.import_path and self.release() is None and not os.path.isdir(path):
            raise NoProcess(f"the project's directory {path} is missing")

    def restore_directories(self) -> None:
        """Restore the directories that a new process needs. Raise NoProcess if that fails."""
        self.follow_project()
        try:
            was_removed = self.directory.restore()
        except (NameTaken, OSError) as error:
            raise NoProcess(f"the runtime directory cannot be restored: {error}") from error
        if was_removed:
            self.log(f"{self.directory.path} was removed, and is created again", "warning")
