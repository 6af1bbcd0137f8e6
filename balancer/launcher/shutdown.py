"""Shut down the cluster, on request or after a failure: finish open requests first, or kill."""

from collections.abc import Callable, Sequence

from balancer.config.cluster import Config
from balancer.control.balancer_protocol import Drain
from balancer.launcher.context import LauncherContext
from balancer.launcher.reload.config_reload import Reload
from balancer.launcher.services.balancer_process import BalancerProcess
from balancer.launcher.services.gateway_processes import CurveProcess, HttpProcess
from balancer.launcher.workers.local_worker_supervisor import WorkerSupervisor

SECOND_STOP_S = 3.0
"""Time that requests get after a second Ctrl-C. The third one kills everything."""
DRAIN_MARGIN_S = 2.0
"""Extra time for the balancer to send its last replies and exit, after the time for finishing the
open requests (the drain) is over.
"""


class Shutdown:
    """Let the balancer answer all accepted requests and end, then stop the workers."""

    def __init__(
        self,
        context: LauncherContext,
        balancer: BalancerProcess,
        supervisor: WorkerSupervisor,
        reload: Reload,
        gateways: Sequence[HttpProcess | CurveProcess],
        announce_stop: Callable[[], None],
    ) -> None:
        self.failure = ""
        """Why the cluster has failed; empty if it was stopped on request."""
        self.exit_code = 0
        self._context = context
        self._balancer = balancer
        self._supervisor = supervisor
        self._reload = reload
        self._gateways = gateways
        self._announce_stop = announce_stop
        self._stop_signals = 0
        self._are_workers_stopped = False

    @property
    def has_begun(self) -> bool:
        """True if the cluster is shutting down, after a stop signal, a stop command or a
        failure."""
        return not self._balancer.is_wanted

    def on_stop_signal(self) -> None:
        """Handle SIGINT or SIGTERM. The first signal begins the shutdown, the second shortens the
        wait for open requests, and the third kills all processes.
        """
        self._stop_signals += 1
        if self._stop_signals == 1:
            self._announce_stop()
            limit_s = self._context.config.drain_timeout_s
            self._context.log(f"draining for at most {limit_s:g} s; Ctrl-C again to hurry")
            self._drain(limit_s)
        elif self._stop_signals == 2:
            self._context.log(f"hurrying: {SECOND_STOP_S:g} s left; Ctrl-C again to kill")
            self._drain(SECOND_STOP_S)
            # The user is in a hurry, so allow the workers only the default ``stop_grace``, even if
            # a longer one is configured.
            limit_s = SECOND_STOP_S + DRAIN_MARGIN_S + Config().stop_grace_s
            self._context.loop.after(limit_s, self._kill_all)
        else:
            self._context.log("killing everything", "warning")
            self._kill_all()

    def on_stop_request(self) -> None:
        """Begin the shutdown for a stop command or a closed terminal. A second call does
        nothing."""
        if not self._stop_signals:
            self.on_stop_signal()

    def on_owner_gone(self) -> None:
        """Kill everything, because the process that the cluster belongs to has ended."""
        self._drain(0.0)
        self._kill_all()

    def fail(self, failure: str, exit_code: int, *, was_ready: bool) -> None:
        """Shut down because the cluster has failed. Only the first error is reported."""
        if self.failure:
            return
        self.failure = failure
        self.exit_code = exit_code
        self._drain(self._context.config.drain_timeout_s if was_ready else 0.0)
        if not was_ready:
            self.stop_workers()

    def stop_workers(self) -> None:
        """Stop the workers, because there are no requests left for them."""
        if not self._are_workers_stopped:
            self._are_workers_stopped = True
            self._supervisor.stop()

    def _drain(self, timeout_s: float) -> None:
        """Tell the balancer to answer the requests that it has accepted, within ``timeout_s``, and
        then to exit. Also stop any restart or reload, and have the HTTP gateway refuse new
        requests. The workers are stopped later, when the balancer has ended.
        """
        drain = Drain(op="drain", timeout_s=timeout_s)
        self._balancer.ask_to_stop(drain, timeout_s + DRAIN_MARGIN_S)
        self._supervisor.rolling_restart.stop()
        self._reload.stop()
        for gateway in self._gateways:
            gateway.drain(timeout_s)

    def _kill_all(self) -> None:
        self._are_workers_stopped = True
        self._balancer.kill()
        self._supervisor.kill()
        for gateway in self._gateways:
            gateway.drain(0.0)
