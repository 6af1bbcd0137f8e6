"""Build a batch as the balancer sends it to a worker."""

from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_messages import encode_batch


def batch_frames(headers, payloads):
    """Each header has a request's id, attempt, remaining time and ``expires_at``."""
    pairs = zip(payloads, headers, strict=True)
    return encode_batch([Task(payload, *header) for payload, header in pairs])
