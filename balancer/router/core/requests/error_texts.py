"""The fixed texts of the errors that clients get from the balancer. ``error_hints.py`` adds what
has happened to the request."""

from balancer.protocol.vocabulary import Reason
from balancer.system.text.error_words import DRAIN_TIMEOUT, MAX_BODY

_SERVICE_UNAVAILABLE = "Error 503: Service Unavailable."
ERRORS: dict[Reason, str] = {
    Reason.MALFORMED: "Error 400: Bad Request. The message cannot be read.",
    Reason.NO_ROUTE: "Error 404: Not Found. No pool serves this request.",
    Reason.TOO_LARGE: f"Error 413: Too Large. The payload is above the limit {MAX_BODY}.",
    Reason.CLIENT_LIMIT: (
        "Error 429: Too Many Requests. This client has too many open requests. "
        "Send fewer at once, or raise client_limit."
    ),
    Reason.DUPLICATE: (
        "Error 409: Conflict. A request with the option 'once' and the same id was already "
        "accepted."
    ),
    Reason.POISONED: "Error 500: Poisoned. Too many workers died or hung with this request.",
    Reason.EXHAUSTED: f"{_SERVICE_UNAVAILABLE} No downstream server could process this frame.",
    Reason.NO_WORKERS: f"{_SERVICE_UNAVAILABLE} No worker is up.",
    Reason.QUEUE_FULL: f"{_SERVICE_UNAVAILABLE} The queue is full.",
    Reason.QUEUE_TIMEOUT: f"{_SERVICE_UNAVAILABLE} No worker was free within queue_timeout.",
    Reason.RETRY_BUDGET: (
        f"{_SERVICE_UNAVAILABLE} The request is not retried, because too many attempts have "
        "failed recently."
    ),
    Reason.DRAINING: f"{_SERVICE_UNAVAILABLE} The cluster is draining.",
    Reason.DEADLINE: "Error 504: Deadline exceeded. The request's deadline has passed.",
    Reason.STREAM_OVER: (
        f"{_SERVICE_UNAVAILABLE} The stream is not open any more: its worker or its connection was "
        "lost, or its client did not ask for the next chunk in time."
    ),
}
UNREAD_ERROR = (
    "Error 507: Answer Not Kept. The client left too many bytes of earlier replies unread. "
    "Read replies as they arrive, or have fewer requests open at once."
)
"""The error that a client gets in place of an answer which the balancer had no room to keep."""


OVERLOADED = (
    "the workers are overloaded, and the request would wait too long for its timeout: "
    "send fewer requests, or add workers"
)
"""The hint for a request that an overloaded pool refuses because it has waited too long."""
STOP_TIMED_OUT = (
    "the cluster is shutting down, and had no time left to finish the request: raise "
    f"{DRAIN_TIMEOUT}"
)
"""The hint for an accepted request that is refused because the cluster is shutting down, and has no
time left to finish it."""
LONGER_TIMEOUT = "give the call a longer timeout"
LONGER_TRY_TIMEOUT = "set the call's try_timeout above your longest job"


def explain_empty_result(worker: str) -> str:
    """Return the hint for a request that has failed because its handler returned nothing."""
    return (
        f"{worker} returned None or an empty text, which declines the request and passes it to the "
        "next worker; if the value is meant as a result, call the function by its name, or set "
        "--on-empty answer (on_empty='answer')"
    )
