"""What the launcher tells the dashboard: the name of the cluster, and the token of its buttons."""

from balancer.control.channel import Message
from balancer.launcher.context import Fail, LauncherContext
from balancer.launcher.services.web_process import WebProcess

TOKEN_FILE = "dashboard.token"


class DashboardProcess(WebProcess):
    """The process that serves the page about the cluster and its metrics."""

    name = "dashboard"
    module = "balancer.web.dashboard"
    flag = "--dashboard"

    def __init__(self, context: LauncherContext, fail: Fail) -> None:
        config = context.config
        super().__init__(context, config.dashboard, fail)
        self._token: str | None = None
        """Token that authorizes changes to the cluster; None if the page is read-only."""
        if config.dashboard is not None and config.dashboard_admin:
            import secrets  # Loads OpenSSL, which would delay the start of every cluster.

            self._token = secrets.token_urlsafe(24)

    def configuration(self) -> Message:
        return {"name": self._context.config.name, "token": self._token}

    def announcement(self, url: str) -> str:
        if self._token is None:
            return super().announcement(url)
        path = self._context.directory.write_secret(TOKEN_FILE, self._token)
        return f"on {url}; its buttons want the token in {path}"
