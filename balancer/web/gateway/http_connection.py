"""One HTTP connection of the gateway, with its limits."""

from collections.abc import Mapping

from balancer.web.connection_limits import LimitedProtocol
from balancer.web.gateway.http_response import Refusal, WholeResponse, draining


def refuse(status: int, error: str, headers: Mapping[str, str] | None) -> WholeResponse:
    return Refusal(status, error, "refused", headers=headers).response()


class GatewayProtocol(LimitedProtocol):
    """An HTTP connection of the gateway. Its limits allow more clients, and large bodies on slow
    lines."""

    connections_max = 4000
    request_timeout_s = 60.0
    stalled_reader_timeout_s = 60.0
    keep_alive_s = 75.0
    """A client that reuses a connection just as it is closed loses its request, so this is longer
    than what most clients keep one for."""

    def refusal(self, status: int, error: str, headers: Mapping[str, str] | None) -> WholeResponse:
        return refuse(status, error, headers)

    def refusal_at_stop(self) -> WholeResponse:
        return draining().response()
