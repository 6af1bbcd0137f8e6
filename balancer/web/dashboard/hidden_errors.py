"""Remove the strings that may quote an exception from the cluster's status and log events, before
the dashboard shows them.

Many messages can quote an exception, such as those about a failed start, a refused reload or a
replaced worker. So the message of an event is hidden unless its kind is known to be harmless.
"""

from balancer.protocol.control.channel import Message
from balancer.protocol.control.log_events import HARMLESS_EVENTS

SEE_LOG = "see the log"
_TEXTS_OF_WORKER = ("why", "last_death")


def status_without_errors(status: Message) -> Message:
    """Return the status without the explanations of why workers are down or have died."""
    workers = [
        worker | {field: SEE_LOG for field in _TEXTS_OF_WORKER if worker.get(field)}
        for worker in status["workers"]
    ]
    return status | {"workers": workers}


def event_without_errors(event: Message) -> Message:
    """Return the event with its message replaced by one that names only the kind of event, its
    reason, and the worker and request concerned. An event of a harmless kind is returned
    unchanged."""
    if event.get("event") in HARMLESS_EVENTS:
        return event
    facts = [event.get("event"), event.get("reason")]
    facts += [f"{name} {event[name]}" for name in ("worker", "pid", "request") if event.get(name)]
    text = ", ".join(dict.fromkeys(filter(None, facts)))
    kept = {field: value for field, value in event.items() if field != "why"}
    return kept | {"text": f"{text}: {SEE_LOG}"}
