"""Planted bugs about spoilt workers and lost hosts: file of the core, name, old text, new text."""

from tests.faults.mutants.table_of_requests import Slips

FAILING_WORKERS: dict[str, Slips] = {
    "health/failing_workers.py": {
        "a success does not end the probation": (
            "streaks.pop(worker, None)",
            "streaks.get(worker)",
        ),
        "a spoilt worker is never reported": ("and not was_failing:", "and was_failing:"),
        "a replacement that fails in the same way is replaced": (
            "is_repeat = worker.slot in pool.replaced_slots",
            "is_repeat = False",
        ),
        "a worker is paused although all others fail": (
            " and _has_healthy_worker(worker.pool):",
            ":",
        ),
        "a pause outlasts its round": (
            "if not streak.passes_left and _is_paused(worker):",
            "if streak.passes_left < 0:",
        ),
        "two spoilt workers excuse each other": (" and not streak.is_test_due:", ":"),
        "a pause outlasts one ejection": ("min(grown_s, self._ejection_s)", "1e3 * grown_s"),
        "beside busy workers no error is a test": ("streak.passes_left = 0 ", "pass "),
        "beside an idle worker each error is a test": (
            "pool.idle.keys() <= {worker.slot} and ",
            "",
        ),
        "the first pause is a whole ejection": (
            "doubled_s(FIRST_PAUSE_S,",
            "doubled_s(self._ejection_s,",
        ),
    },
    "pools/error_streak.py": {
        "a round counts in full although other requests have failed": (
            "MIXED_ROUND if self.round_errors else CLEAN_ROUND",
            "CLEAN_ROUND",
        ),
        "a round counts although most requests have failed": (
            " and self.round_errors <= errors_max:",
            ":",
        ),
        "all rounds are equally long": ("self.rounds = self.rounds + 1", "self.rounds = 1"),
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
