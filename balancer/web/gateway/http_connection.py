"""One HTTP connection of the gateway, with its limits."""

from collections.abc import Mapping

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from balancer.web.connection_limits import LimitedProtocol
from balancer.web.gateway.http_response import Refusal

KEEP_ALIVE_S = 75
"""How long an idle connection is kept. A client that reuses one just as it is closed loses its
request, so this is longer than what most clients keep one for."""


def refuse(status: int, error: str, headers: Mapping[str, str] | None) -> Response:
    return Refusal(status, error, "refused", headers=headers).response()


class GatewayProtocol(LimitedProtocol):
    """An HTTP connection of the gateway. Its limits allow more clients, and large bodies on slow
    lines."""

    connections_max = 500
    request_timeout_s = 60.0
    stalled_reader_timeout_s = 60.0

    def refuse_connection(self) -> None:
        """Refuse the first request of this connection, so that its client learns why."""
        if len(self.connections) > 2 * self.connections_max:
            super().refuse_connection()
            return
        application = self.app

        async def refuse_once(scope: Scope, receive: Receive, send: Send) -> None:
            self.app = application
            error = f"{self.connections_max} connections are in use: try again later"
            await refuse(503, error, {"Retry-After": "1"})(scope, receive, send)

        self.app = refuse_once
