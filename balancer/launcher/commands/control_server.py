"""Answer commands on the control socket."""

import selectors
from datetime import UTC, datetime
from time import monotonic
from typing import Any

from balancer.control.channel import Message, listen
from balancer.launcher.announcements import Announcements
from balancer.launcher.commands import status
from balancer.launcher.commands.control_connection import BalancerQueries, ControlConnection, Reply
from balancer.launcher.commands.event_feed import EVENTS_MAX
from balancer.launcher.commands.worker_commands import CommandRefused, CommandResult, Operations
from balancer.launcher.context import LauncherContext
from balancer.launcher.services.balancer_process import BalancerProcess
from balancer.launcher.shutdown import Shutdown
from balancer.launcher.workers.worker_supervisor import WorkerSupervisor
from balancer.text.printable_text import printable_line

CONNECTIONS_MAX = 64
TRACES_MAX = 100
"""Most request traces in one reply. Encoding this many takes the balancer about a millisecond."""
NAME_CHARACTERS_MAX = 64


class ControlServer:
    """Accept connections to the control socket and answer their commands.

    A client that is slow or has disconnected does not delay the others.
    """

    def __init__(
        self,
        context: LauncherContext,
        supervisor: WorkerSupervisor,
        balancer: BalancerProcess,
        operations: Operations,
        shutdown: Shutdown,
        announcements: Announcements,
    ) -> None:
        self._loop = context.loop
        self._context = context
        self._supervisor = supervisor
        self._operations = operations
        self._shutdown = shutdown
        self._announcements = announcements
        self._started_at = datetime.now(UTC)
        self._balancer = balancer
        self._queries = BalancerQueries(self._loop, balancer)
        self._connections: dict[ControlConnection, None] = {}
        """Open connections, ordered by their latest request, the oldest first."""
        self._listener = listen(context.config.name, context.config.runtime_dir)
        self._loop.selector.register(self._listener, selectors.EVENT_READ, self._accept)

    def close(self) -> None:
        self._loop.selector.unregister(self._listener)
        self._listener.close()

    def _accept(self) -> None:
        try:
            connection, _ = self._listener.accept()
        except OSError:
            return  # out of file descriptors, or the client has disconnected already
        if len(self._connections) >= CONNECTIONS_MAX:
            idle = next((one for one in self._connections if not one.is_following), None)
            (idle or next(iter(self._connections))).close()
        self._connections[ControlConnection(connection, self._loop, self._ask, self._forget)] = None

    def _forget(self, connection: "ControlConnection") -> None:
        self._connections.pop(connection, None)
        self._context.console.feed.unsubscribe(connection.send_event)

    def _ask(self, connection: "ControlConnection", command: Message) -> None:
        # Keep the most recently active connection last.
        self._connections[connection] = self._connections.pop(connection, None)
        if command["op"] == "events":
            self._send_events(command, connection)
        else:
            self._answer(command, connection.answer)

    def _answer(self, command: Message, reply: Reply) -> None:
        match command:
            case {"op": "status"}:
                self.status(reply)
            case {"op": "stop"}:
                reply({"op": "stop", "drain_timeout_s": self._context.config.stop_timeout_s})
                self._shutdown.on_stop_request()
            case {"op": "trace"}:
                query = _trace_query(command)
                self._queries.ask(query, lambda answer: reply(_trace_reply(answer)))
            case {"op": "restart_older", "worker": str() | None, "since": float() | None}:
                reply({"op": "restart_older", **self._restart_older(command)})
            case {"op": op}:
                reply({"op": op[:NAME_CHARACTERS_MAX], **self._run_operation(op, command)})

    def _restart_older(self, command: Message) -> dict[str, Any]:
        worker, since = command["worker"], command["since"] or monotonic()
        try:
            is_done = self._operations.restart_older(worker, since)
        except CommandRefused as error:
            return {"error": str(error)}
        if not command["since"]:
            said = f"restart: {worker or 'all workers'} to be replaced"
            self._context.console.write("cluster", said, event="command", by="")
        return {"since": since, "done": is_done}

    def _run_operation(self, op: str, command: Message) -> dict[str, Any]:
        """Run a command. The reply says what was done, or why it was refused."""
        try:
            result = self._call_operation(command)
        except CommandRefused as error:
            return {"error": str(error)}
        if result is None:
            shown = op[:NAME_CHARACTERS_MAX]
            return {"error": f"this cluster does not know '{shown}', or not like this"}
        if result.is_change:
            by = printable_line(str(command.get("by") or "")[:NAME_CHARACTERS_MAX])
            said = f"{op}: {result.text}" + (f" (by {by})" if by else "")
            self._context.console.write("cluster", said, event="command", by=by)
        return {"did": result.text, "changed": result.is_change}

    def _call_operation(self, command: Message) -> CommandResult | None:
        match command:
            case {"op": "drain", "worker": str(worker)}:
                return self._operations.drain(worker)
            case {"op": "ready", "worker": str(worker)}:
                return self._operations.ready(worker)
            case {"op": "restart", "worker": str(worker)}:
                return self._operations.restart(worker)
            case {"op": "restart"} if command.get("worker") is None:
                return self._operations.restart(None)
            case {"op": "kill", "worker": str(worker)}:
                return self._operations.kill(worker)
            case {"op": "scale", "pool": str(pool), "workers": int(workers)} if workers is not True:
                return self._operations.scale(pool, workers)
            case {"op": "endpoints", "pool": str(pool), "endpoints": list(endpoints)}:
                return self._operations.set_endpoints(pool, endpoints)
        return None

    def _send_events(self, command: Message, connection: "ControlConnection") -> None:
        """Send the latest events, and with ``follow`` all new ones until the client disconnects."""
        number, feed = command.get("last", EVENTS_MAX), self._context.console.feed
        latest = feed.latest(number if isinstance(number, int) else EVENTS_MAX)
        for record in latest:
            connection.send_event(record)
        connection.is_following = bool(command.get("follow"))
        if not connection.is_following:
            connection.answer({"op": "events", "count": len(latest)})
            return
        feed.unsubscribe(
            connection.send_event
        )  # a repeated ``follow`` must not deliver events twice
        feed.subscribe(connection.send_event)
        connection.answer(None)

    # --- what only the balancer knows -------------------------------------------------------------

    def status(self, reply: Reply) -> None:
        """Reply with the cluster's status. The balancer's part is missing if it does not answer."""

        def combine(counted: Message) -> None:
            config = self._supervisor.config_with_routes()
            state = status.assemble(
                config, self._supervisor, self._balancer, self._started_at, counted
            )
            state["cluster"]["starting_pools"] = self._announcements.starting_pools
            reply({"op": "status", **state})

        self._queries.ask({"op": "status"}, combine)

    def on_answer(self, number: int, answer: Message) -> None:
        """Handle the balancer's answer to a query."""
        self._queries.on_answer(number, answer)


def _trace_query(command: Message) -> Message:
    """Return a valid ``trace`` query for the balancer, made from a client's unchecked fields."""
    request, last = command.get("request"), command.get("last", TRACES_MAX)
    query: Message = {"op": "trace", "troubled": bool(command.get("troubled"))}
    if isinstance(request, str):
        return query | {"request": request}
    return query | {"last": min(last, TRACES_MAX) if isinstance(last, int) else TRACES_MAX}


def _trace_reply(answer: Message) -> Message:
    if "requests" not in answer:
        return {"op": "trace", "error": "the balancer does not answer: try again"}
    return {"op": "trace", "requests": answer["requests"]}
