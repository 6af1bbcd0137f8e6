"""Convert the keys of former options, so that stored TOML files open and their jobs finish.

With ``overtime``, a worker could go on after ``try_timeout`` for as long as its client waited.
Without it, the worker was killed ``hang_kill_after`` later, by default a fifth of ``try_timeout``.
Both are converted to the limit at which the worker was killed. ``req_rep_only`` is dropped.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from balancer.config.long_jobs import derived_limits
from balancer.config.options import FORMER_KINDS
from balancer.config.value_types import DURATION_MAX_S

Options = Mapping[str, Any]

_DELETE = (
    "Delete 'overtime' and 'hang_kill_after', and also 'try_timeout' and 'deadline' unless you "
    "have chosen them"
)
_WHOLE_DEADLINE = (
    "'overtime' and 'hang_kill_after' no longer exist. So that slow jobs still finish, "
    "'try_timeout' is ignored, and with a 'deadline', a request that hangs does not fail over. "
    + _DELETE
)
_ADDED = (
    "'overtime' and 'hang_kill_after' no longer exist. So that slow jobs still finish, "
    "'hang_kill_after' is added to 'try_timeout'. " + _DELETE
)


class Converted(NamedTuple):
    """The options of a cluster and the drafts of its pools, without the former options."""

    settings: Options
    drafts: Sequence[Options]
    warnings: tuple[str, ...] = ()


def convert(given: Options, drafts: Sequence[Options]) -> Converted:
    """Return today's options for the given ones."""
    settings = {name: value for name, value in given.items() if name not in FORMER_KINDS}
    if given.keys().isdisjoint(("overtime", "hang_kill_after")):
        return Converted(settings, drafts)

    def with_grace(options: Options) -> Options:
        if (limit_s := options.get("try_timeout")) is None:
            return options
        return {**options, "try_timeout": limit_s + given.get("hang_kill_after", limit_s / 5)}

    tables = [settings, *drafts]
    longest_s = max(with_grace(one).get("try_timeout", 0.0) for one in tables)
    most_s = min(settings.get(name, DURATION_MAX_S) for name in ("deadline", "deadline_max"))
    if not given.get("overtime") and longest_s < most_s:
        return Converted(with_grace(settings), [*map(with_grace, drafts)], (_ADDED,))
    # A long try_timeout has raised the default deadline, which its jobs still need.
    derived = derived_limits(settings, max(one.get("try_timeout", 0.0) for one in tables))
    del derived["deadline_max"]
    unlimited = [{name: one[name] for name in one if name != "try_timeout"} for one in tables]
    return Converted(derived | unlimited[0], unlimited[1:], (_WHOLE_DEADLINE,))
