"""Check handlers by importing each one in its own process, which handles no requests."""

import re
import signal
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from balancer.config.cluster import Config
from balancer.launcher.workers.arguments_and_environment import environments_by_handler
from balancer.process.child_process import NoProcess, Process, python
from balancer.process.deploy_symlink import Release
from balancer.process.event_loop import Loop
from balancer.process.worker_reports import Report, ReportReader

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

    No handler is called and no class is instantiated. The caller runs the ``loop`` and calls
    ``reap`` on every SIGCHLD. ``on_done`` is called once, after every process has ended, but never
    after ``kill``.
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
        """``timeout_s`` limits each import, counted from the start of its process. ``on_output``
        receives the handler and each line that its import printed."""
        self._on_done = on_done
        self._imports = [
            _Import(loop, handler, timeout_s, on_output, settings or ImportSettings())
            for handler in dict.fromkeys(handlers)
        ]
        self._is_killed = False

    @property
    def is_over(self) -> bool:
        """True if no process of this check is left."""
        return all(one.is_over for one in self._imports)

    @property
    def pids(self) -> set[int]:
        """Pids of the processes that have not been reaped."""
        return {one.process.pid for one in self._imports if one.process and not one.is_over}

    def start(self) -> None:
        for one in self._imports:
            one.start()
        self._report_if_over()

    def reap(self) -> None:
        """Reap the processes that have ended."""
        if not self.is_over:
            for one in self._imports:
                one.reap()
            self._report_if_over()

    def kill(self) -> None:
        """Cancel the check and kill its processes. They have ended when ``is_over`` is True."""
        self._is_killed = True
        for one in self._imports:
            one.kill()

    def _report_if_over(self) -> None:
        if self.is_over and not self._is_killed:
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
    loop.on_signal(signal.SIGCHLD, work.reap)
    try:
        work.start()
        while not work.is_over:
            loop.turn()
    finally:  # leave no process behind, even after a KeyboardInterrupt
        work.kill()
        while not work.is_over:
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
        settings: ImportSettings,
    ) -> None:
        self.process: Process | None = None
        self.result: CheckResult | None = None
        self.is_over = False
        self._loop = loop
        self._handler = handler
        self._timeout_s = timeout_s
        self._on_output = on_output
        self._settings = settings

    def start(self) -> None:
        arguments, selector = [self._handler, "--check"], self._loop.selector
        arguments += [f"--import-path={folder}" for folder in self._settings.import_path]
        directory, executable = self._settings.release or (None, None)
        try:
            self.process = Process(
                [*python("balancer.worker", executable), *arguments],
                selector,
                self._pass_on_output,
                environment=self._settings.environments.get(self._handler),
                directory=directory,
            )
        except NoProcess as error:
            self._conclude(str(error))
            self.is_over = True
            return
        self._reports = ReportReader(self.process.connection, selector, self._on_report)
        self._timer = self._loop.after(self._timeout_s, self._on_timeout)

    def reap(self) -> None:
        if self.process is None or self.is_over or not self.process.reap():
            return
        self._timer.cancel()
        self._reports.finish()
        self._conclude(f"its import {self.process.exit_cause}")
        self.is_over = True

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill_group()

    def _on_report(self, report: Report | None) -> None:
        if self.result is not None:
            return
        self._timer.cancel()
        self._timer = self._loop.after(EXIT_GRACE_S, self.kill)
        match report:
            case {"event": "ready", "import_ms": text} if re.fullmatch("[0-9]{1,9}", text):
                self._conclude("", import_s=int(text) / 1000)
            case {"event": "unknown_handler", "error": error}:
                self._conclude(error, is_unknown=True)
            case {"error": error, "traceback": trace}:
                self._conclude(error, traceback=trace)
            case _:
                self._conclude("it sent an invalid message to the launcher")

    def _on_timeout(self) -> None:
        self._conclude(f"not imported within startup_timeout ({self._timeout_s:g} s)")
        self.kill()

    def _conclude(
        self, error: str, traceback: str = "", is_unknown: bool = False, import_s: float = 0.0
    ) -> None:
        """Store the result. Only the first one counts; later ones describe just the end of the
        process."""
        if self.result is None:
            self.result = CheckResult(self._handler, error, is_unknown, traceback, import_s)

    def _pass_on_output(self, line: str) -> None:
        self._on_output(self._handler, line)
