"""Supervise the process that reports saved files."""

import time
from collections.abc import Callable

from balancer.control.channel import Message
from balancer.launcher.context import LauncherContext
from balancer.launcher.services.helper_process import HelperProcess
from balancer.text.command_name import how_to_install

FILES_SHOWN_MAX = 3


def missing_package() -> str:
    """Return what to install before files can be watched, in one line; empty if nothing."""
    import importlib.util

    if importlib.util.find_spec("watchfiles") is not None:
        return ""
    return (
        "reload needs the package watchfiles; start without --reload, or install it: "
        f"{how_to_install('watchfiles')}"
    )


class SourceWatcher(HelperProcess):
    """Call ``on_saved`` after Python files of the project were saved.

    Files that are saved together are reported once.
    """

    module = "balancer.launcher.reload.saved_files"

    def __init__(self, context: LauncherContext, on_saved: Callable[[], None]) -> None:
        super().__init__(context)
        self.arguments = [f"--import-path={folder}" for folder in context.import_path]
        self._on_saved = on_saved

    def _delay_restart(self, trouble: str, delay_s: float | None) -> float | None:
        if delay_s is None:
            self._log(f"the watcher of saved files is given up: {trouble}", "error")
        else:
            self._log(f"the watcher of saved files is restarted: {trouble}", "warning")
        return delay_s

    def _receive(self, message: Message) -> None:
        match message:
            case {"op": "watching", "folders": folders}:
                self._ready_since = time.monotonic()
                self._log(f"reload on save: watching the Python files in {', '.join(folders)}")
            case {"op": "saved", "files": files} if self._is_wanted:
                names = ", ".join(files[:FILES_SHOWN_MAX])
                more = len(files) - FILES_SHOWN_MAX
                names += f" and {more} more" if more > 0 else ""
                self._log(f"{names} saved: importing the handlers")
                self._on_saved()
            case {"op": "cannot_watch", "error": error}:
                self._is_wanted = False
                self._log(f"saved files are not noticed: {error}", "error")
