"""The texts for requests and workers that are stopped because they take too long."""

BLOCKED_LOOP = "its event loop was blocked"
UNBLOCK_LOOP = (
    "move blocking calls to asyncio.to_thread, or lower --concurrency if requests compute"
)


def longer_limit(task_timeout_s: float | None) -> str:
    """Return how to allow more time. ``task_timeout_s`` is set if a task's own limit was hit."""
    if task_timeout_s is None:
        return "set a longer --deadline and --try-timeout"
    return f"raise @task(try_timeout={task_timeout_s:g})"
