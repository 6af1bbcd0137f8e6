"""One HTTP connection of the gateway, with its limits."""

from balancer.web.connection_limits import LimitedProtocol
from balancer.web.gateway.http_response import Refusal, draining
from balancer.web.http_exchange import RawHeaders, Response


def refuse(status: int, error: str, headers: RawHeaders | None) -> Response:
    return Refusal(status, error, "refused", headers=headers).response()


class GatewayProtocol(LimitedProtocol):
    """An HTTP connection of the gateway. Compared with the defaults, its limits allow more clients,
    and give slow clients more time for large bodies."""

    connections_max = 4000
    request_timeout_s = 60.0
    stalled_reader_timeout_s = 60.0
    keep_alive_s = 75.0
    """How long an idle connection stays open. If a client reuses a connection just as we close it,
    its request is lost. So this is longer than most clients keep an idle connection."""

    refusal = staticmethod(refuse)

    def refusal_at_stop(self) -> Response:
        return draining().response()
