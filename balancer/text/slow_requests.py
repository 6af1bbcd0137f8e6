"""The texts for requests and workers that are stopped because they take too long."""

BLOCKED_LOOP = "its event loop was blocked"
UNBLOCK_LOOP = (
    "move blocking calls to asyncio.to_thread, or lower --concurrency if requests compute"
)
OWN_POOL = "call the inner function directly, or give it a pool of its own"
DEADLOCKED = f"it has waited for a call to its own pool: {OWN_POOL}"


def fix_for_long_jobs(option: str = "--try-timeout", deadline_option: str = "") -> str:
    """Return the advice that all messages about a slow job give. ``option`` is ``try_timeout`` as
    the reader writes it. ``deadline_option`` is given if the deadline would not grow by itself."""
    fix = f"set {option} above your longest job"
    return f"{fix} (raise {deadline_option} with it)" if deadline_option else fix


def fix_for_hang(task_timeout_s: float | None, is_deadlocked: bool, usual_fix: str) -> str:
    """Return the advice for the log after a request was stopped because it took too long.

    ``task_timeout_s`` is the ``try_timeout`` of the function's ``@task``, if that was the limit.
    ``is_deadlocked`` means that the handler was stuck in a call to its own pool. ``usual_fix`` is
    the pool's ``fix_for_long_jobs``.
    """
    if is_deadlocked:
        return DEADLOCKED
    if task_timeout_s is None:
        return f"if requests need this long, {usual_fix}"
    return f"if requests need this long, raise @task(try_timeout={task_timeout_s:g})"
