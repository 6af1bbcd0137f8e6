"""Planted bugs in the handling of exclusive requests, and of slow workers that are kept."""

from tests.faults.mutants.table_of_requests import Slips

SLOW_REQUESTS: dict[str, Slips] = {
    "scheduling/hedging.py": {
        "slow: an exclusive request is hedged": (
            "arrival.once or arrival.exclusive)",
            "arrival.once)",
        ),
    },
    "requests/failed_attempts.py": {
        "slow: an exclusive request fails over from a silent host": (
            "if is_silent and request.arrival.exclusive and",
            "if False and request.arrival.exclusive and",
        ),
        "slow: an exclusive request does not fail over after a death": (
            "if is_silent and request.arrival.exclusive and",
            "if request.arrival.exclusive and",
        ),
    },
    "outcomes/workers.py": {
        "slow: a kept worker must answer its first ping early": (
            "worker.pool.limits.first_ping_timeout_s",
            "worker.pool.limits.reclaim_after_s",
        ),
    },
    "time_limits.py": {
        "slow: an exclusive request moves on at try_timeout": (
            "            self.is_exclusive\n",
            "            False\n",
        ),
        "slow: a worker that is kept is replaced": (
            "limit_at = attempt.started_at + _app_time_s(attempt)",
            "pass",
        ),
    },
}
