"""Planted bugs in the handling of failing workers and lost hosts."""

from tests.faults.mutants.table_of_requests import Slips

FAILING_WORKERS: dict[str, Slips] = {
    "health/failing_workers.py": {
        "a success does not end the probation": (
            "streaks.pop(worker, None)",
            "streaks.get(worker)",
        ),
        "a failing worker is never reported": ("and not was_failing:", "and was_failing:"),
        "a replacement that also fails is replaced again": (
            "is_repeat = worker.slot in pool.replaced_slots",
            "is_repeat = False",
        ),
        "a worker is paused although all others fail": (
            " and _has_healthy_worker(worker.pool):",
            ":",
        ),
        "a pause on probation goes on after its round has ended": (
            "if not streak.passes_left and _is_paused(worker):",
            "if streak.passes_left < 0:",
        ),
        "the failed test of one worker excuses another failing worker": (
            " and not streak.is_test_due:",
            ":",
        ),
        "a pause on probation may be longer than an ejection": (
            "min(grown_s, self._ejection_s)",
            "1e3 * grown_s",
        ),
        "an error never counts as a test while the other workers are busy": (
            "streak.passes_left = 0 ",
            "pass ",
        ),
        "each error counts as a test although another worker is idle": (
            "pool.idle.keys() <= {worker.slot} and ",
            "",
        ),
        "the first pause on probation is as long as an ejection": (
            "doubled_s(FIRST_PAUSE_S,",
            "doubled_s(self._ejection_s,",
        ),
    },
    "pools/error_streak.py": {
        "a round of probation counts in full although others had errors": (
            "MIXED_ROUND if self.round_errors else CLEAN_ROUND",
            "CLEAN_ROUND",
        ),
        "a round of probation counts although most requests have failed": (
            " and self.round_errors <= errors_max:",
            ":",
        ),
        "all rounds of probation are equally long": (
            "self.rounds = self.rounds + 1",
            "self.rounds = 1",
        ),
    },
    "pools/policies.py": {
        "a worker on probation is not asked last": ("is_test_due else 1", "is_test_due else 0"),
        "a worker on probation gets no test": ("return -1 if streak", "return 1 if streak"),
    },
    "requests/failed_attempts.py": {
        "a lost host is a strike": (
            "    if not is_silent:\n        _blame(",
            "    if True:\n        _blame(",
        ),
    },
    "scheduling/worker_choice.py": {
        "the next attempt stays on the lost host": (
            "if placement.lost_hosts else",
            "if not placement.lost_hosts else",
        ),
    },
}
