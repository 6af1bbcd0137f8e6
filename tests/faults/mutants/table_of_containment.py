"""Planted bugs in the rules for suspects and for broken slots."""

Slips = dict[str, tuple[str, str]]

CONTAINMENT: dict[str, Slips] = {
    "requests/containment.py": {
        "suspects: may take half of a pool": ("\nSHARE = 3\n", "\nSHARE = 2\n"),
        "suspects: get only a quarter of a pool": ("\nSHARE = 3\n", "\nSHARE = 4\n"),
        "suspects: go when exactly a third is at risk": ("at_risk < size", "at_risk <= size"),
        "suspects: workers that are being replaced are no part of the pool": (
            " + len(losses.away)",
            "",
        ),
        "suspects: a broken slot holds them back": (
            "if at_risk and _has_sound_slot(pool):",
            "if False:",
        ),
        "suspects: broken slots are left out although all have crashed": (
            "if at_risk and _has_sound_slot(pool):",
            "if at_risk:",
        ),
        "suspects: a broken slot makes them": (
            "return is_broken and any(",
            "return False and any(",
        ),
        "suspects: a pool of broken slots makes none": (
            " and any(map(_has_sound_slot, request.placement.pools))",
            "",
        ),
        "crashes: a request never avoids a slot that keeps crashing": (
            "return doubted if doubted and",
            "return doubted if False and",
        ),
        "crashes: a single crash makes a request avoid the slot": ("deaths > 1", "deaths > 0"),
        "crashes: after two losses a request avoids only broken slots": (
            "deaths > 1",
            "deaths > 9",
        ),
        "crashes: a request avoids the crashed slots although no other is left": (
            " and any(_has_better_slot(request, one) for one in pools)",
            "",
        ),
        "crashes: a request does not wait for a worker that is starting": (
            " or pool.loading.get(one.slot, one.is_ours)",
            "",
        ),
    },
    "requests/suspicion.py": {
        "suspects: a crash makes none": ("return self.has_crashed or ", "return "),
        "suspects: a timeout makes none": (" or self.has_hung or ", " or "),
    },
    "requests/fair_order.py": {
        "suspects: a free worker takes one from the queue at any time": (
            "or can_spare(worker.pool, worker.slot)",
            "or True",
        ),
        "suspects: wait ahead of new requests": (
            "_SUSPECTS if request.suspicion.is_suspect else",
            "_SUSPECTS if False else",
        ),
        "suspects: go first in every other turn": (
            "orders[SHARE // 4 - 1] = parts[6:] + parts[:6]",
            "orders[::2] = [parts[6:] + parts[:6]] * (SHARE // 2)",
        ),
        "crashes: a broken slot takes a request from the queue": (
            "request.runs.attempts and avoids(request, worker)",
            "False",
        ),
    },
    "pools/losses.py": {
        "crashes: one death breaks a slot": ("\nBROKEN_FROM = 2\n", "\nBROKEN_FROM = 1\n"),
        "crashes: suspects break a slot": ("+ (not is_explained)", "+ 1"),
        "crashes: a slot stays broken after a reply": ("        self.broken.discard(slot)\n", ""),
        "suspects: one counts as running after its reply": ("        lanes.discard(lane)\n", ""),
    },
    "pools/all_pools.py": {
        "suspects: a first load counts as a loss": ("slot in losses.absent and ", ""),
        "suspects: wait for a worker that will not come back": (
            "is_unusable and self.will_serve(worker, state)",
            "is_unusable",
        ),
        "suspects: an overdue worker is not at risk": ("CONNECTING, State.OVERDUE}", "CONNECTING}"),
        "suspects: the reply to one does not let the next go": (
            "worker.id.lane):\n            self._note_change(pool)",
            "worker.id.lane):\n            pass",
        ),
    },
    "outcomes/workers.py": {
        "suspects: one kill makes one": ("(loss.is_crash or loss.is_over_memory) and ", ""),
        "suspects: the memory limit makes none": (
            "loss.is_crash or loss.is_over_memory",
            "loss.is_crash",
        ),
        "crashes: a lost host breaks a slot": ("if begun and not event.is_silent:", "if begun:"),
        "crashes: one request breaks a slot": (" or any(one.worker == slot for one in deaths)", ""),
    },
    "scheduling/attempts.py": {
        "suspects: a worker that runs one is not at risk": (
            "self._core.pools.note_suspect(worker)",
            "pass",
        ),
    },
    "scheduling/worker_choice.py": {
        "suspects: get an ejected worker at any time": (
            " if may_take(worker, request)), None)",
            "), None)",
        ),
        "crashes: a request waits for a pool whose workers it avoids": (
            "excluded.union(avoided_slots(request, pool))",
            "excluded",
        ),
    },
}
