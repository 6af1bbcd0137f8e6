"""Advice for error messages and the log, kept here so that all processes word it the same way."""

from collections.abc import Sequence
from typing import Protocol

# --- how a user writes an option ------------------------------------------------------------------


class WhereToSet(Protocol):
    """A function that spells an option for a message, in the way that the cluster's user would set
    it, such as ``--workers 4`` or ``Cluster(workers=4)``.

    ``to`` is a value to show with the option, or a placeholder in capitals. Code that has a
    ``Config`` uses ``Config.where_to_set`` as this function.
    """

    def __call__(self, option: str, *, to: str | int | None = None) -> str: ...


def as_flag(option: str, *, to: str | int | None = None) -> str:
    flag = ("--no-" if to is False else "--") + option.replace("_", "-")
    return flag if to is None or isinstance(to, bool) else f"{flag} {to}"


def as_keyword(option: str, *, to: str | int | None = None) -> str:
    value = "..." if to is None else to if str(to).isupper() else repr(to)
    return f"Cluster({option}={value})"


def spelling(is_embedded: bool | None) -> WhereToSet:
    """Return the function that spells options: as keywords if a ``Cluster`` object has started the
    cluster (``is_embedded``), and otherwise as flags."""
    return as_keyword if is_embedded else as_flag


# --- arguments that do not reach a function's parameters ------------------------------------------

ADVICE_TO_UNPACK = "to fill the parameters by name, decorate the function with @task(unpack=True)"
ADVICE_TO_CALL = 'to pass arguments as in Python, write client.function("NAME")(…)'


# --- requests and workers that take too long ------------------------------------------------------

BLOCKED_LOOP = "its event loop was blocked"
OWN_POOL = "call the inner function directly, or give it a pool of its own"
DEADLOCKED = f"it has waited for a call to its own pool: {OWN_POOL}"


def fix_for_blocked_loop(option: str) -> str:
    """Return the advice for a handler that has blocked its worker's event loop. ``option`` is the
    option ``concurrency``, spelt as the user would set it."""
    return (
        f"move blocking calls to asyncio.to_thread, or lower {option} if the requests are CPU-bound"
    )


def fix_for_long_jobs(option: str = "--try-timeout", deadline_option: str = "") -> str:
    """Return the advice for requests that need more time than their limit allows.

    ``option`` is the limit to raise, usually ``try_timeout``, spelt as the user would set it. Pass
    ``deadline_option``, the spelling of ``deadline``, if the user must raise that as well because
    it does not follow ``try_timeout`` automatically.
    """
    fix = f"set {option} above your longest job"
    return f"{fix} (raise {deadline_option} with it)" if deadline_option else fix


def fix_for_hang(task_timeout_s: float | None, is_deadlocked: bool, usual_fix: str) -> str:
    """Return the advice for the log after a request was stopped because it took too long.

    ``task_timeout_s`` is the ``try_timeout`` of the function's ``@task``, if that was the limit.
    ``is_deadlocked`` means that the handler was stuck in a call to its own pool. ``usual_fix`` is
    the advice for the call's own limit, or else the pool's ``fix_for_long_jobs``.
    """
    if is_deadlocked:
        return DEADLOCKED
    if task_timeout_s is None:
        return f"if requests need this long, {usual_fix}"
    return f"if requests need this long, raise @task(try_timeout={task_timeout_s:g})"


# --- settings that cannot take effect -------------------------------------------------------------

NO_EFFECT = "cannot take effect"
BACKGROUND_TIMEOUT_FOR_WSGI = (
    f"background_timeout {NO_EFFECT} for a WSGI application, because it watches only the threads "
    "of ASGI applications: remove it"
)


def long_timeout(timeout_s: float, deadline_max_s: float, option: str) -> str:
    """Return the warning that a call's timeout is above the cluster's ``deadline_max``. ``option``
    is ``deadline_max``, spelt as the user would set it."""
    return (
        f"a timeout of {timeout_s:g} s {NO_EFFECT}, because no call gets more than deadline_max "
        f"({deadline_max_s:g} s): raise {option}"
    )


def long_task_limit(task: str, task_s: float, pool_s: float, fix: str, *, is_default: bool) -> str:
    """Return the warning that a task's ``try_timeout`` is longer than the ``try_timeout`` of its
    pool, and so has no effect. ``is_default`` means that a call's timeout can extend the pool's."""
    when = " in a call without a longer timeout" if is_default else ""
    return (
        f"@task(try_timeout={task_s:g}) of {task} {NO_EFFECT}{when}, because a task can only "
        f"shorten its pool's try_timeout of {pool_s:g} s; {fix}"
    )


def short_deadline(deadline_s: float, actual_s: float) -> str:
    return (
        f"the cluster's deadline of {deadline_s:g} s {NO_EFFECT}, because a call without a timeout "
        f"gets {actual_s:g} s: give the client timeout={deadline_s:g} (on the command line, "
        f"--timeout {deadline_s:g}s)"
    )


def without_workers(options: Sequence[str]) -> str:
    return (
        f"{', '.join(options)} {NO_EFFECT} with workers=0, which starts no worker processes: write "
        "workers=1 or more"
    )


def other_file(given: str, read: str) -> str:
    """Return the warning that the command ``reload`` was given a file which the cluster does not
    read. ``read`` is the cluster's own file, or "" if it has none."""
    fix = "The cluster was started without a configuration file"
    if read:
        fix = f"The cluster has reloaded its own file, {read}, so make your changes there"
    return (
        f"the settings in {given} {NO_EFFECT}, because --config only selects the running cluster. "
        f"{fix}. To apply {given}, stop the cluster and start it with that file"
    )


def other_http_address(configured: str, actual: str) -> str:
    return (
        f"--http {configured} {NO_EFFECT}, because the systemd socket unit listens on {actual}: "
        "give --http and ListenStream the same address"
    )
