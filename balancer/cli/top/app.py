"""Run the main loop of ``top``: handle messages, keys and signals, and draw the screen."""

import os
import selectors
import signal
import sys
import time
from collections.abc import Callable
from io import StringIO

from rich.console import Console, ConsoleDimensions

from balancer.cli.top.layout import render
from balancer.cli.top.model import EVENTS_MAX, Command, Model
from balancer.cli.top.terminal import EXIT_SIGNALS, SignalPipe, Terminal, suspend
from balancer.cli.top.terminal_input import KeyDecoder
from balancer.control.channel import Channel, Message
from balancer.control.queries import NotRunning, connect

ESCAPE_S = 0.05
"""A terminal sends the rest of a key's escape sequence within this time."""
DRAW_EVERY_S = 0.05
"""Shortest time between two drawings, however many events arrive."""
AGE_EVERY = 1.25
"""Longest time between two drawings, in polling intervals."""
_HUNG_UP = 128 + signal.SIGHUP


def run(name: str, interval_s: float) -> int:
    """Show the cluster until the user quits, and return the exit code."""
    signals = SignalPipe()
    terminal = Terminal(sys.stdin.fileno(), sys.stdout.fileno())
    try:
        terminal.enter()
        return App(name, interval_s, terminal, signals).run()
    finally:
        terminal.leave()
        signals.close()


class App:
    def __init__(
        self, name: str, interval_s: float, terminal: Terminal, signals: SignalPipe
    ) -> None:
        self._terminal = terminal
        self._signals = signals
        # On macOS, kqueue and poll do not work with every terminal device.
        self._selector = selectors.SelectSelector()
        self._model = Model(name, interval_s)
        self._connection = ClusterConnection(self._model, self._selector, time.monotonic)
        self._keys = KeyDecoder()
        self._console = Console(
            file=StringIO(), force_terminal=True, legacy_windows=False, highlight=False
        )
        self._exit_code: int | None = None
        self._poll_at = self._draw_at = self._age_at = self._escape_at = 0.0
        self._is_stale = True
        """True if something has changed since the last drawing."""

    def run(self) -> int:
        """Run until the user quits, a signal arrives or the terminal is gone.

        Returns the exit code.
        """
        self._selector.register(self._terminal.input_fd, selectors.EVENT_READ, self._on_input)
        self._selector.register(self._signals, selectors.EVENT_READ, self._on_signals)
        while self._exit_code is None:
            self._run_due_tasks()
            for key, _ in self._wait():
                key.data()
                self._is_stale = True
        self._connection.close()
        self._selector.close()
        return self._exit_code

    def _run_due_tasks(self) -> None:
        now = time.monotonic()
        if self._keys.is_unfinished and now >= self._escape_at:
            self._press(self._keys.flush())
        if now >= self._poll_at:
            self._poll_at = now + self._model.interval_s
            self._connection.request_status()
        # The displayed ages grow even if nothing happens. While the cluster responds, its replies
        # trigger a drawing before this deadline.
        self._is_stale |= now >= self._age_at
        if self._is_stale and now >= self._draw_at and not self._terminal.is_behind:
            self._draw_at, self._is_stale = now + DRAW_EVERY_S, False
            self._age_at = now + AGE_EVERY * self._model.interval_s
            self._draw()

    def _wait(self) -> list[tuple[selectors.SelectorKey, int]]:
        """Wait for input, for a terminal that accepts more output, or for the next deadline."""
        deadlines = [self._poll_at]
        if self._keys.is_unfinished:
            deadlines.append(self._escape_at)
        if not self._terminal.is_behind:
            deadlines.append(self._draw_at if self._is_stale else self._age_at)
        timeout_s = max(0.0, min(deadlines) - time.monotonic())
        if not self._terminal.is_behind:
            return self._selector.select(timeout_s)
        output_fd, flush = self._terminal.output_fd, self._terminal.flush
        self._selector.register(output_fd, selectors.EVENT_WRITE, flush)
        try:
            return self._selector.select(timeout_s)
        finally:
            self._selector.unregister(output_fd)

    def _on_input(self) -> None:
        try:
            data = os.read(self._terminal.input_fd, 4096)
        except OSError:
            data = b""
        if not data:
            self._exit_code = _HUNG_UP
        self._escape_at = time.monotonic() + ESCAPE_S
        self._press(self._keys.feed(data))

    def _press(self, keys: list[str]) -> None:
        for key in keys:
            command = self._model.on_key(time.monotonic(), key)
            if command is not None:
                self._connection.send_command(command)
        if self._model.has_quit:
            self._exit_code = 0
        self._draw_at = 0.0

    def _on_signals(self) -> None:
        for number in self._signals.read():
            if number in EXIT_SIGNALS:
                self._exit_code = 128 + number
            elif number == signal.SIGTSTP:
                self._terminal.leave()
                suspend()
                self._terminal.enter()
            elif number == signal.SIGCONT:
                self._terminal.enter()
            elif number == signal.SIGWINCH:
                self._terminal.redraw_all()
        self._draw_at = 0.0

    def _draw(self) -> None:
        width, height = self._terminal.size()
        self._console.size = ConsoleDimensions(width, height)
        with self._console.capture() as capture:
            self._console.print(render(self._model, width, height, time.monotonic()))
        self._terminal.draw(capture.get().split("\n")[:height])


class ClusterConnection:
    """Passes all messages to the model. Never blocks, and never has two status requests open."""

    def __init__(
        self, model: Model, selector: selectors.BaseSelector, clock: Callable[[], float]
    ) -> None:
        self._model = model
        self._selector = selector
        self._clock = clock
        self._channel: Channel | None = None

    def request_status(self) -> None:
        """Request the status. Connect first if there is no connection."""
        if self._channel is None:
            self._connect()
        if self._channel is not None and not self._model.is_waiting:
            self._model.on_status_requested(self._clock())
            self._channel.send({"op": "status"})

    def send_command(self, command: Command) -> None:
        if self._channel is not None:
            self._channel.send(command.message)

    def close(self) -> None:
        if self._channel is not None:
            self._channel.close()

    def _connect(self) -> None:
        try:
            connection = connect(self._model.name, timeout_s=0.0)
        except NotRunning as error:
            if isinstance(error.__cause__, TimeoutError):
                # The cluster exists but accepts no connections: its silence counts from now on.
                self._model.on_status_requested(self._clock())
            else:
                self._model.on_disconnected(self._clock())
            return
        self._channel = Channel(connection, self._selector, self._on_message, self._on_close)
        self._model.on_connected()
        self._channel.send({"op": "events", "last": EVENTS_MAX, "follow": True})

    def _on_message(self, message: Message) -> None:
        self._model.on_message(self._clock(), message)

    def _on_close(self) -> None:
        self._channel = None
        self._model.on_disconnected(self._clock())
