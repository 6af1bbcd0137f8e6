"""Planted bugs about spoilt workers and lost hosts: file of the core, name, old text, new text."""

from tests.mutants.table_of_requests import Slips

SPOILT_WORKERS: dict[str, Slips] = {
    "outcomes/spoilt_workers.py": {
        "a success does not end the doubt": (
            "streaks.pop(member, None)",
            "streaks.get(member)",
        ),
        "a spoilt worker is never reported": ("and streak.is_proof():", "and not streak.length:"),
        "a worker is ejected although no other succeeds": (
            "streak.successes_since_ejection and now",
            "now",
        ),
        "errors eject the last worker": ("if not may_eject(member) or not (", "if not ("),
        "a doubted worker gets no further request": (
            "(streak.is_probe_due or is_news):",
            "is_news:",
        ),
    },
    "pools/error_streak.py": {
        "errors of other workers count as successes": (
            "            self._others_errors += 1\n            return\n",
            "            self._others_errors += 0\n",
        ),
        "one client's errors prove a worker spoilt": (
            "self._errors += is_new or is_early",
            "self._errors += 1",
        ),
    },
    "requests/request_lifecycle.py": {
        "a lost host is a strike": (
            "not self.was_batched and not is_silent",
            "not self.was_batched",
        ),
    },
    "scheduling/worker_choice.py": {
        "the next attempt stays on the lost host": (
            "            if request.lost_hosts:\n",
            "            if not request.lost_hosts:\n",
        ),
    },
}
