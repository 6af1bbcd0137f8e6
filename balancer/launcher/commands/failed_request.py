"""The launcher's part of ``replay``: it knows how a worker of a request's pool is started."""

import sys

from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.arguments_and_environment import worker_environment
from balancer.protocol.control.balancer_protocol import Answer
from balancer.protocol.control.channel import Message


def failed_reply(context: LauncherContext, offset: int, answer: Answer | None) -> Message:
    """Return the reply with a piece of a failed request. The first piece also has its pool."""
    if answer is None or answer["op"] != "failed":
        return {"op": "failed", "error": "the balancer does not answer: try again"}
    if (found := answer["found"]) is None or offset:
        return {"op": "failed", "found": found}
    slot = str(found["slot"])
    pool, number = context.config.pool_of(slot), slot.rpartition("-")[2]
    directory, executable = context.release() or (context.project_path, sys.executable)
    start = {
        "directory": directory,
        "executable": executable,
        "import_path": [*context.worker_import_path],
        "environment": worker_environment(context.config, pool, int(number)),
    }
    return {"op": "failed", "found": {**found, "handler": pool.handler}, "start": start}
