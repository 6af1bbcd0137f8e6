"""Planted bugs in the shedding of requests under overload."""

from tests.faults.mutants.table_of_requests import Slips

OVERLOAD: dict[str, Slips] = {
    "scheduling/overload.py": {
        "a pool that is behind begins late requests": (
            "waited_s <= backlog.share *",
            "waited_s <=",
        ),
        "the last waiting request of a priority is shed": (
            " and one.arrival.priority == priority",
            "",
        ),
        "a request that may have run is shed": (
            "if request.history.may_have_run or waited_s",
            "if waited_s",
        ),
        "a pool stays behind beside an idle worker": (" and pool.idle:", " and not pool.workers:"),
    },
    "pools/backlog.py": {
        "a job that is too long puts its pool behind": ("<= self.share / 2 * timeout_s:", "< 0:"),
        "a missed short timeout sheds requests with long timeouts": (
            "return timeout_s <= SIMILAR * self.missed_timeout_s",
            "return True",
        ),
    },
}
