"""A request that kills its process after a second, among others too slow to run one by one."""

import heapq
from itertools import count

import pytest

from balancer.core import events as ev
from balancer.core.dispatcher import Dispatcher
from balancer.core.limits import Limits

CRASH_S = 1.0
RESTART_S = 0.3
ANSWER = ev.WorkerReply(ev.Outcome.ANSWER, 200, b"\x01")


def refusals_of(requests, work_s, poison):
    """Play the core with two workers of 64 lanes. Return the reason of each refused request."""
    core = Dispatcher(Limits(overtime=True), ["pool"])
    due, order, ends = [], count(), {}

    def add(when, *events):
        for event in events:
            heapq.heappush(due, (when, next(order), event))

    def start(when, worker):
        add(when, ev.WorkerConnected(worker), ev.WorkerReady(worker, lanes=64))

    for slot in "ab":
        add(0.0, ev.SlotAdded(slot, "pool"))
        start(0.0, ev.WorkerId(slot, 1))
    add(0.1, *[ev.RequestArrived(number, b"client") for number in range(requests)])
    while len(ends) < requests:
        now = core.next_deadline()
        if due and (now is None or due[0][0] <= now):
            now, _, event = heapq.heappop(due)
            actions = core.step(event, now)
        else:
            actions = core.expire(now)
        for action in actions:
            match action:
                case ev.Forward(worker, request) if request == poison:
                    add(now + CRASH_S, ev.WorkerLost(ev.WorkerId(worker.slot, worker.incarnation)))
                    start(
                        now + CRASH_S + RESTART_S, ev.WorkerId(worker.slot, worker.incarnation + 1)
                    )
                case ev.Forward(worker):
                    add(now + work_s, ev.ReplyArrived(worker, ANSWER))
                case ev.Answer() | ev.Refuse():
                    ends[action.request] = getattr(action, "reason", None)
    return {request: reason for request, reason in ends.items() if reason is not None}


@pytest.mark.parametrize(("requests", "work_s"), [(41, 2.0), (101, 1.5)])
def test_only_the_poison_fails_wherever_it_stands(requests, work_s):
    for poison in range(0, requests, 4):
        assert refusals_of(requests, work_s, poison) == {poison: ev.Reason.POISONED}
