"""Planted bugs in the handling of exclusive requests."""

from tests.faults.mutants.table_of_requests import Slips

SLOW_REQUESTS: dict[str, Slips] = {
    "scheduling/hedging.py": {
        "slow: an exclusive request is hedged": (
            "arrival.once or arrival.exclusive)",
            "arrival.once)",
        ),
    },
    "outcomes/failover.py": {
        "slow: an exclusive request fails over from a silent host": (
            "may_still_run = is_cut_off or ",
            "may_still_run = ",
        ),
        "slow: an exclusive request does not fail over after a death": (
            "is_cut_off = is_silent and ",
            "is_cut_off = ",
        ),
        "slow: an exclusive request does not fail over after a kill": (
            "TIMEOUT and not is_ending)",
            "TIMEOUT)",
        ),
        "slow: an exclusive request leaves a worker that cannot be killed": (
            "TIMEOUT and not is_ending)",
            "TIMEOUT and False)",
        ),
        "slow: an exclusive request goes on after a kill that is not confirmed": (
            "exclusive and not is_certain",
            "exclusive and False",
        ),
    },
}
