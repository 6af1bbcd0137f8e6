"""Whatever ends a stream reaches an ASGI application, whether the stream is silent or busy.

The cancellation arrives in the application's generator. A request without a response gets only
``http.disconnect``, and only if nobody waits for it any more.
"""

import os
import signal
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, IncompleteRead

import pytest

from tests.support.cluster import LONG_TIMEOUTS, command_here
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.gateway import pid_of
from tests.support.web.servers import cluster

APP = "tests.system.concurrency.ended_streams_app:app"
CANCELLED, DISCONNECTED, RUNS_ON = ["CancelledError"], ["http.disconnect"], []


class Site:
    """A cluster with open requests of each kind. Without lanes, each takes a worker."""

    def __init__(self, server, folder, stack):
        self.cluster = server.cluster
        self.connections = {}
        self.responses = {}
        self._port = server.port
        self._folder = folder
        self._stack = stack

    def begin(self, kind, *, replaces):
        name = f"{kind}-{len(self.connections)}"
        connection = HTTPConnection("127.0.0.1", self._port, timeout=PATIENCE_S)
        self.connections[name] = self._stack.enter_context(closing(connection))
        connection.request("POST", f"/{kind}?name={name}{'&replace' * replaces}")
        wait_until(lambda: self.notes(name), what=f"the start of {name}")
        if kind != "unanswered":
            self.responses[name] = self._stack.enter_context(connection.getresponse())

    def notes(self, name):
        file = self._folder / name
        return file.read_text().split() if file.exists() else []

    def expect(self, name, events):
        wait_until(lambda: len(self.notes(name)) > len(events), what=f"{events} in {name}")
        assert self.notes(name) == ["begun", *events], name

    def open_gate(self):
        (self._folder / "gate").touch()


def leave(site):
    for one in (*site.responses.values(), *site.connections.values()):
        one.close()


def stop(site):
    site.cluster.launcher.terminate()


def kill_balancer(site):
    os.kill(pid_of(site.cluster, "balancer.router"), signal.SIGKILL)


def lose_balancer(site):
    """Kill the balancer while the launcher cannot start another."""
    site.cluster.launcher.send_signal(signal.SIGSTOP)
    kill_balancer(site)


def restart(site):
    assert command_here("restart", "--name", site.cluster.name).returncode == 0


def replace_worker(site):
    """Do nothing, because the requests have made the call."""


@contextmanager
def site_with_requests(folder, cause, has_lanes):
    options = [*LONG_TIMEOUTS]
    options += ["--concurrency", "8"] * has_lanes
    options += {
        stop: ["--drain-timeout", "0.1s"],
        restart: ["--deadline", "2s", "--try-timeout", "1.9s"] * has_lanes,
        replace_worker: ["--stop-grace", "2s"] * has_lanes,
    }.get(cause, [])
    # Where a cancellation arrives in a busy stream depends on its timing, so there are several.
    kinds = ["silent", *["busy"] * (4 if has_lanes else 1), "unanswered"]
    workers = 1 if has_lanes else len(kinds)
    with (
        cluster(APP, *options, workers=workers, env={"NOTES": str(folder)}) as server,
        ExitStack() as stack,
    ):
        site = Site(server, folder, stack)
        stack.callback(site.open_gate)
        stack.callback(server.cluster.launcher.send_signal, signal.SIGCONT)
        for kind in kinds:
            is_last_of_worker = kind == "unanswered" or not has_lanes
            site.begin(kind, replaces=cause is replace_worker and is_last_of_worker)
        yield site, workers


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize(
    ("cause", "mode", "of_streams", "of_unanswered"),
    [
        (leave, "lanes", CANCELLED, DISCONNECTED),
        (leave, "plain", CANCELLED, DISCONNECTED),
        (stop, "lanes", CANCELLED, DISCONNECTED),
        (stop, "plain", CANCELLED, DISCONNECTED),
        (kill_balancer, "lanes", CANCELLED, DISCONNECTED),
        (kill_balancer, "plain", CANCELLED, DISCONNECTED),
        (lose_balancer, "lanes", CANCELLED, DISCONNECTED),
        # The request without a response runs out of time, and is cancelled for that.
        pytest.param(restart, "lanes", CANCELLED, CANCELLED, marks=pytest.mark.short_limit),
        (restart, "plain", RUNS_ON, RUNS_ON),
        pytest.param(replace_worker, "lanes", CANCELLED, RUNS_ON, marks=pytest.mark.short_limit),
        (replace_worker, "plain", RUNS_ON, RUNS_ON),
    ],
    ids=lambda value: (value or ["runs on"])[0] if isinstance(value, list) else None,
)
def test_the_end_reaches_the_application(tmp_path, cause, mode, of_streams, of_unanswered):
    with site_with_requests(tmp_path, cause, mode == "lanes") as (site, workers):
        *streams, unanswered = site.connections
        cause(site)
        for name in streams:
            site.expect(name, of_streams)
        site.expect(unanswered, of_unanswered)

        site.open_gate()
        if of_unanswered is not CANCELLED:
            site.expect(unanswered, [*of_unanswered, "finished"])
        if of_unanswered is RUNS_ON:
            assert site.connections[unanswered].getresponse().read() == b"last"
        for response in site.responses.values():
            if of_streams is RUNS_ON:
                assert response.read().endswith(b"last")
            elif cause not in (leave, lose_balancer):
                with pytest.raises((IncompleteRead, ConnectionError)):
                    response.read()
        if cause in (stop, restart, replace_worker):
            wait_until(lambda: len(site.notes("lifespan")) >= workers, what="each shutdown")
