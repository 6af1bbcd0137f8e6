"""The warnings about settings that cannot take effect. Each names the fix."""

from collections.abc import Sequence

NO_EFFECT = "cannot take effect"


def long_timeout(timeout_s: float, deadline_max_s: float, option: str) -> str:
    """Describe a call's timeout above ``deadline_max``, which the user sets as ``option``."""
    return (
        f"a timeout of {timeout_s:g} s {NO_EFFECT}, because no call gets more than deadline_max "
        f"({deadline_max_s:g} s): raise {option}"
    )


def long_task_limit(task: str, task_s: float, pool_s: float, fix: str) -> str:
    """Describe a task's ``try_timeout`` above its pool's."""
    return (
        f"@task(try_timeout={task_s:g}) of {task} {NO_EFFECT}, because a task can only shorten "
        f"its pool's {pool_s:g} s; {fix}"
    )


def task_limit_after_deadline(task: str, task_s: float, deadline_s: float, fix: str) -> str:
    """Describe a task's ``try_timeout`` above the deadline, in a pool with overtime."""
    return (
        f"@task(try_timeout={task_s:g}) of {task} {NO_EFFECT} in a call without a longer timeout, "
        f"because that ends at the deadline of {deadline_s:g} s; {fix}"
    )


def short_deadline(deadline_s: float, actual_s: float) -> str:
    return (
        f"the cluster's deadline of {deadline_s:g} s {NO_EFFECT}, because a call without a timeout "
        f"gets {actual_s:g} s: give the client timeout={deadline_s:g} (on the command line, "
        f"--timeout {deadline_s:g}s)"
    )


def without_workers(options: Sequence[str]) -> str:
    return f"{', '.join(options)} {NO_EFFECT} with workers=0: for that, write workers=1 or more"


def other_http_address(configured: str, actual: str) -> str:
    return (
        f"--http {configured} {NO_EFFECT}, because the socket unit listens on {actual}: "
        "give --http and ListenStream the same address"
    )
