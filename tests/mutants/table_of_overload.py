"""Planted bugs in the answer to overload: file of the core, name, old text, new text."""

from tests.mutants.table_of_requests import Slips

OVERLOAD: dict[str, Slips] = {
    "scheduling/overload.py": {
        "a pool that is behind begins late requests": (
            "return _is_late(request, now) and any(",
            "return _is_late(request, 0.0) and any(",
        ),
        "the last request of a priority gives way": (
            "any(one.priority == request.priority for one in others)",
            "any(others)",
        ),
        "a request that may have run gives way": (" / 2 and not request.may_have_run", " / 2"),
        "a job that is too long puts its pool behind": (
            " or not _is_late(request, request.tried_at):",
            ":",
        ),
        "a pool stays behind beside an idle worker": (
            "    if pool.idle:\n",
            "    if not pool.members:\n",
        ),
        "a pool that is behind refuses a short queue": (
            "ahead > pool.serving and backlog.has_begun_fewer(",
            "ahead > 0 or backlog.has_begun_fewer(1 + ",
        ),
    },
    "pools/backlog.py": {
        "an impatient request causes the refusal of patient ones": (
            "return timeout_s <= SIMILAR * self.missed_timeout_s",
            "return True",
        ),
    },
}
