"""Play random batches of items, as ``map`` and ``submit`` send them, in virtual time.

Each check returns the calls that break its rule.
"""

from dataclasses import replace
from math import exp, log
from random import Random

from balancer.protocol.default_limits import Limits
from balancer.router.core.dispatcher import Dispatcher
from tests.support.core.faulty_traffic import Call, FaultyTraffic, Kind, Setup

_SHORTEST_S, _LONGEST_S = 0.001, Limits().try_timeout_s * 0.9999


def _random_batch(dice: Random) -> tuple[Setup, list[Call]]:
    setup = Setup(dice.randint(1, 8), declining=dice.choice((0, 0, 1, 3)))
    lengths_s = [exp(dice.uniform(log(_SHORTEST_S), log(_LONGEST_S))) for _ in range(3)]
    lengths_s = dice.choice((lengths_s, [*lengths_s, _LONGEST_S], [_LONGEST_S]))
    once, size = dice.random() < 0.5, dice.randint(1, 64)
    return setup, [Call(0, dice.choice(lengths_s), once=once, is_item=True) for _ in range(size)]


def _is_answered_once(call: Call) -> bool:
    return call.status == 200 and len(call.began_at) == 1


def healthy_items_lost_or_repeated(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    setup, items = _random_batch(Random(f"healthy batch {seed}"))
    return [one for one in FaultyTraffic(setup, items, core).calls if not _is_answered_once(one)]


def items_harmed_by_bad_ones(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Check that healthy items are answered, and a bad one fails after at most ``strikes`` runs."""
    dice = Random(f"bad batch {seed}")
    setup, items = _random_batch(dice)
    setup = replace(setup, has_default_limit=dice.random() < 0.7)
    timeout_s = dice.choice((None, 1.5 * max(one.takes_s for one in items) + setup.start_s))
    for item in items:
        item.timeout_s = timeout_s
    for item in dice.choices(items, k=dice.randint(1, 12)):
        item.kind = dice.choice((Kind.HANG, Kind.CRASH))

    def is_right(call: Call) -> bool:
        if call.kind is Kind.GOOD:
            return _is_answered_once(call)
        return call.status >= 500 and 1 <= len(call.began_at) <= (1 if call.once else 3)

    return [one for one in FaultyTraffic(setup, items, core).calls if not is_right(one)]


def calls_delayed_by_items(seed: int, core: type[Dispatcher] = Dispatcher) -> list[Call]:
    """Check that a call waits no longer behind items than behind the same jobs sent as ordinary
    requests. Those requests get so much time that none is lost, which would leave the workers idle.
    """
    dice = Random(f"calls beside a batch {seed}")
    setup, items = _random_batch(dice)
    if sum(one.takes_s for one in items) / setup.workers > 250:
        items = items[: 8 * setup.workers]  # these end within the longest timeout
    lasts_s = sum(one.takes_s for one in items) / setup.workers
    client = dice.choice(("client", "other client"))
    call = Call(dice.uniform(0, lasts_s), 0.01, timeout_s=300, client=client)
    plain = [replace(one, is_item=False, timeout_s=300) for one in items]
    before = FaultyTraffic(setup, [*plain, call], core).calls[-1]
    after = FaultyTraffic(setup, [*items, call], core).calls[-1]
    # Each worker may begin one more item before the call has its turn.
    turn_s = 2 * max(one.takes_s for one in items) + 0.2
    limit_at = min(before.ended_at, call.sent_at + turn_s) + 1e-6
    return [after] if after.status != 200 or after.ended_at > limit_at else []


CHECKS = (healthy_items_lost_or_repeated, items_harmed_by_bad_ones, calls_delayed_by_items)
