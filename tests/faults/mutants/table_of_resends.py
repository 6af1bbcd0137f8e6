"""Planted bugs in the handling of resent calls."""

from tests.faults.mutants.table_of_requests import Slips

RESENDS: dict[str, Slips] = {
    "scheduling/arrivals.py": {
        "resent: a call counts as new": ("event.resent or event.call in", "event.call in"),
        "resent: a call in a group counts as new": (
            "arrival.resent or arrival.call in",
            "arrival.call in",
        ),
        "resent: a late first copy counts as new": (
            " or event.call in self._resent.counts",
            "",
        ),
        "resent: a late first copy in a group counts as new": (
            " or arrival.call in self._resent.counts",
            "",
        ),
    },
    "scheduling/resent_calls.py": {
        "resent: a call never finds its run": ("runs.get(request.arrival.call)", "None"),
        "resent: a call waits for a run that it could take over": (
            "worker is not None and _will_answer(worker)",
            "False",
        ),
        "resent: a call does not wait for a run whose answer is lost": (
            "elif worker is not None or ",
            "elif ",
        ),
        "resent: inherited runs are ignored": ("self._inherited = event.calls", "pass"),
        "resent: inherited runs never end": (
            "_inherited = event.calls",
            "_inherited |= event.calls",
        ),
        "resent: killed runs are ignored": ("*self._core.killed_runs.values()", ""),
        "resent: a call waits for the lost runs of other calls": (
            "request.arrival.call in lost",
            "lost",
        ),
        "resent: an earlier open copy is not dropped": ("self._requests.drop(earlier)", "pass"),
        "resent: a late copy is accepted": (
            "arrival.resent >= self.counts.get(arrival.call, 0)",
            "True",
        ),
        "resent: a late copy is never forgotten": (
            "self._core.actions.append(Forget(arrival.request, now, route=arrival.route))",
            "pass",
        ),
        "resent: the latest copy is forgotten": ("latest.get(arrival.call) is not arrival", "True"),
        "resent: a cancelled lane is taken over": ("worker.state is State.CANCELLED or ", ""),
        "resent: a stream is taken over while it closes": (
            " or worker.assignment.limits.is_next_chunk",
            "",
        ),
        "resent: a web application's run is taken over": (" and worker.route != APP_ROUTE", ""),
        "resent: a stream whose first chunk is lost stays open": (
            "self._end_streams(latest, now)",
            "pass",
        ),
        "resent: a late copy closes the stream of a later one": (
            "self._end_streams(latest, now)",
            "self._end_streams([one.call for one in arrivals], now)",
        ),
        "resent: a waiting call is not looked at again": ("if self._waiting:", "if False:"),
        "resent: a call that has ended goes on": (" if one.phase is Phase.QUEUED", ""),
    },
    "scheduling/attempts.py": {
        "resent: a call takes the first place of its batch": (
            "ids[assignment.calls.index(request.arrival.call)]",
            "ids[0]",
        ),
        "resent: a call takes its batch for itself": (
            "assignment.requests = tuple(ids)",
            "assignment.requests = (request.id,)",
        ),
    },
    "outcomes/workers.py": {
        "resent: a killed run never ends": (
            "self._core.killed_runs.pop(event.worker, None)",
            "pass",
        ),
    },
    "outcomes/streams.py": {
        "resent: a stream that closes loses its call id": (", False, before.calls)", ", False)"),
    },
    "dispatcher.py": {
        "resent: a cut kills the runs of its calls": (
            "self._requests.drop(request, has_left=True)",
            "self._handlers[ev.RequestCancelled](ev.RequestCancelled(request.id), now)",
        ),
    },
    "requests/requests.py": {
        "resent: a call with once is no duplicate": (
            "if event.once and self.once_ids.has(event):",
            "if event.once and not event.resent and self.once_ids.has(event):",
        ),
    },
    "pools/all_pools.py": {
        "resent: the run of a replaced worker is not found": (
            "self._up.values() if worker.assignment is not None]",
            "self._up.values() if worker.assignment and worker.state is not State.DRAINING]",
        ),
    },
}
