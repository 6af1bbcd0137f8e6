"""Check handlers by importing each one in its own process, which handles no requests."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from balancer.config.cluster import Config
from balancer.launcher.workers.arguments_and_environment import environments_by_handler
from balancer.process.child_process import NoProcess, Process, python
from balancer.process.deploy_symlink import Release
from balancer.process.event_loop import Loop, ResettableTimer
from balancer.process.worker_reports import Report, read_reports

EXIT_GRACE_S = 1.0
"""Time that a process gets to exit after it has reported its result."""


@dataclass(frozen=True, slots=True)
class CheckResult:
    """Result of checking one handler.

    The texts come from user code: escape them before you print them.
    """

    handler: str
    error: str = ""
    """Why the handler cannot be used, in one line; empty if it can."""
    is_unknown: bool = False
    """True if there is no such handler, because the configuration names the wrong one."""
    traceback: str = ""
    """Traceback of the exception that user code raised, if any."""
    import_s: float = 0.0
    """Duration of a successful import."""

    @property
    def is_ok(self) -> bool:
        return not self.error


@dataclass(frozen=True, slots=True)
class ImportSettings:
    """What a check needs to import the handlers as their workers will."""

    environments: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """By handler."""
    import_path: Sequence[str] = ()
    release: Release | None = None


class HandlersCheck:
    """Import all handlers in parallel and report the results in the handlers' order.

    No handler is called and no class is instantiated. The check begins at once, and the caller runs
    the ``loop``. ``on_done`` is called once, after every process has ended, but never after
    ``kill``.
    """

    def __init__(
        self,
        loop: Loop,
        handlers: Iterable[str],
        timeout_s: float,
        on_done: Callable[[list[CheckResult]], None],
        on_output: Callable[[str, str], None] = lambda handler, line: None,
        settings: ImportSettings | None = None,
    ) -> None:
        """Start one process for each handler, which has ``timeout_s`` to import it. ``on_output``
        receives the handler and each line that its import printed."""
        self._on_done = on_done
        self._is_killed = False
        self._imports = [
            _Import(loop, one, timeout_s, on_output, self._on_ended, settings or ImportSettings())
            for one in dict.fromkeys(handlers)
        ]
        self._pending = len(self._imports)
        if not self._imports:
            loop.after(0, self._report)

    def kill(self) -> None:
        """Cancel the check and kill its processes."""
        self._is_killed = True
        for one in self._imports:
            one.kill()

    def _on_ended(self) -> None:
        self._pending -= 1
        if not self._pending:
            self._report()

    def _report(self) -> None:
        if not self._is_killed:
            self._on_done([one.result for one in self._imports if one.result is not None])


def check(config: Config, on_output: Callable[[str, str], None]) -> list[CheckResult]:
    """Check the handlers on a separate event loop and return the results. Main thread only."""
    results: list[CheckResult] = []
    loop = Loop()
    handlers = [pool.handler for pool in config.pools if pool.handler]
    settings = ImportSettings(environments_by_handler(config))
    work = HandlersCheck(
        loop, handlers, config.startup_timeout_s, results.extend, on_output, settings
    )
    try:
        while handlers and not results:
            loop.turn()
    finally:  # leave no process behind, even after a KeyboardInterrupt
        work.kill()
        while loop.children:
            loop.turn()
        loop.close()
    return results


class _Import:
    """The import of one handler in its own process."""

    def __init__(
        self,
        loop: Loop,
        handler: str,
        timeout_s: float,
        on_output: Callable[[str, str], None],
        on_ended: Callable[[], None],
        settings: ImportSettings,
    ) -> None:
        self.result: CheckResult | None = None
        self._process: Process | None = None
        self._handler = handler
        self._timer = ResettableTimer(loop)
        directory, executable = settings.release or (None, None)
        command = [*python("balancer.worker", executable), handler, "--check"]
        try:
            process = self._process = Process(
                [*command, *(f"--import-path={folder}" for folder in settings.import_path)],
                loop.selector,
                lambda line: on_output(handler, line),
                environment=settings.environments.get(handler),
                directory=directory,
            )
        except NoProcess as error:
            self._conclude(str(error))
            loop.after(0, on_ended)
            return
        reports = read_reports(process.connection, loop.selector, self._on_report)

        def on_timeout() -> None:
            self._conclude(f"not imported within startup_timeout ({timeout_s:g} s)")
            self.kill()

        def on_exit() -> None:
            reports.finish()
            self._timer.cancel()
            self._conclude(f"its import {process.exit_cause}")
            on_ended()

        self._timer.set(timeout_s, on_timeout)
        loop.on_exit(process, on_exit)

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill_group()

    def _on_report(self, report: Report | None) -> None:
        if self.result is not None:
            return
        self._timer.set(EXIT_GRACE_S, self.kill)
        match report:
            case {"event": "ready", "import_ms": text} if re.fullmatch("[0-9]{1,9}", text):
                self._conclude("", import_s=int(text) / 1000)
            case {"event": "unknown_handler", "error": error}:
                self._conclude(error, is_unknown=True)
            case {"error": error, "traceback": trace}:
                self._conclude(error, traceback=trace)
            case _:
                self._conclude("it sent an invalid message to the launcher")

    def _conclude(
        self, error: str, traceback: str = "", is_unknown: bool = False, import_s: float = 0.0
    ) -> None:
        """Store the result of the import, unless there is one already."""
        if self.result is None:
            self.result = CheckResult(self._handler, error, is_unknown, traceback, import_s)
