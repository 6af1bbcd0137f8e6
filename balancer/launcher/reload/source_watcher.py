"""Supervise the process that reports saved files."""

from collections.abc import Callable

from balancer.control.channel import Message
from balancer.launcher.context import LauncherContext
from balancer.launcher.supervised_process import SupervisedProcess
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


class SourceWatcher(SupervisedProcess):
    """The supervised process that watches the project's Python files, with the option ``reload``.

    ``on_saved`` is called once for files that are saved together.
    """

    effect_of_restart = "to watch for saved files again"
    module = "balancer.launcher.reload.saved_files"

    def __init__(self, context: LauncherContext, on_saved: Callable[[], None]) -> None:
        super().__init__(context, is_wanted=context.config.reload)
        self.arguments = [f"--import-path={folder}" for folder in context.import_path]
        self._on_saved = on_saved

    def _on_failing(self, cause: str) -> None:
        self.is_wanted = False
        self._log(f"saved files are not noticed: the watcher {cause} again and again", "error")

    def _on_message(self, message: Message) -> None:
        match message:
            case {"op": "watching", "folders": folders}:
                self._log(f"reload on save: watching the Python files in {', '.join(folders)}")
            case {"op": "saved", "files": files} if self.is_wanted:
                names = ", ".join(files[:FILES_SHOWN_MAX])
                more = len(files) - FILES_SHOWN_MAX
                names += f" and {more} more" if more > 0 else ""
                self._log(f"{names} saved: importing the handlers")
                self._on_saved()
            case {"op": "cannot_watch", "error": error}:
                self.is_wanted = False
                self._log(f"saved files are not noticed: {error}", "error")
