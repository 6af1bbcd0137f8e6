"""Planted bugs in the overflow of full pools: file of the core, name, old text, new text."""

from tests.mutants.table_of_requests import Slips

OVERFLOW: dict[str, Slips] = {
    "scheduling/overflow.py": {
        "a request overflows though it may wait for the worker of its key": (
            " and affinity.may_wait and ",
            " and affinity.may_wait is None and ",
        ),
        "a deferred suspect overflows": (
            "request.waits.is_deferred or ",
            "",
        ),
        "a request overflows to a pool that has declined it": (
            "pool.name not in placement.excluded_pools and ",
            "",
        ),
        "a request overflows to a worker that has failed it": (
            "for member in idle if member.slot not in request.placement.excluded)",
            "for member in idle)",
        ),
        "a pool overflows though a worker of its own is idle": (
            "if member is not None and choose(request) is full:\n",
            "if member is not None:\n",
        ),
    },
    "dispatcher.py": {
        "nothing overflows after an event": (
            "if not (self._scheduler.must_reschedule or",
            "if (self._scheduler.must_reschedule or",
        ),
        "nothing overflows after a timeout": (
            "            self._scale_and_overflow(now)\n            self._isolation.serve(now)\n",
            "            self._isolation.serve(now)\n",
        ),
    },
    "scheduling/scheduler.py": {
        "a full queue refuses a request that could overflow": (
            "member = idle_elsewhere(request, choice) if isinstance(choice, Pool) else None",
            "member = None",
        ),
    },
}
