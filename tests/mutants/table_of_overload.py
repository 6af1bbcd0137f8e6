"""Planted bugs in the answer to overload: file of the core, name, old text, new text."""

from tests.mutants.table_of_requests import Slips

OVERLOAD: dict[str, Slips] = {
    "scheduling/overload.py": {
        "a request that cannot finish is tried first": (
            "        if len(hopeless) < len(line):\n",
            "        if len(hopeless) < 0:\n",
        ),
        "an overloaded pool refuses all that wait": (
            "if 0 < len(late) < len(line):",
            "if 0 < len(late):",
        ),
        "a request that may have run gives way": (
            "< needs_s and not request.may_have_run",
            "< needs_s",
        ),
        "an impatient request causes the refusal of patient ones": (
            " or timeout_s > SIMILAR * missed_s:",
            ":",
        ),
        "an overloaded pool cuts a short queue": (
            "if (len(line) - len(late) - 1) * each_s > missed_s / 2:",
            "if each_s:",
        ),
        "a request gives way after its deadline": (" and one.deadline > now]", "]"),
    },
    "pools/pool_load.py": {
        "the longest duration decides what cannot finish": (
            "route: min(times_s)",
            "route: max(times_s)",
        ),
        "one sample is an estimate": ("2 * workers + 1)", "1)"),
    },
}
