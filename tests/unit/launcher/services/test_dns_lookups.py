"""Which addresses a DNS name has, if its answers may be partial."""

import random
from itertools import count, pairwise

import pytest

from balancer.launcher.services.dns_lookups import KnownAddresses


def addresses(number):
    return [f"a{one:03}" for one in range(number)]


def drops(results):
    return sum(not set(before) <= set(after) for before, after in pairwise(results))


def answers_until(wanted, known, answer):
    return next(number for number in range(1, 2000) if known.update(answer()) == wanted)


@pytest.mark.slow
@pytest.mark.parametrize(("size", "number"), [(1, 2), (3, 4), (3, 7), (8, 20), (3, 100)])
def test_random_answers_drop_only_the_address_that_has_left(size, number):
    draw, known, every = random.Random(number).sample, KnownAddresses(), addresses(number)
    results = [known.update(draw(every, size)) for _ in range(3600)]
    assert (drops(results), results[-1]) == (0, every)
    assert answers_until(every[1:], known, lambda: draw(every[1:], size)) <= 20 * number / size + 20


def test_a_window_that_moves_by_one_address_drops_none():
    known, every = KnownAddresses(), addresses(40)
    assert drops([known.update((every * 2)[at % 40 :][:3]) for at in range(400)]) == 0


@pytest.mark.parametrize("cached", [5, 15])
def test_cached_partial_answers_drop_addresses_only_until_one_has_returned(cached):
    draw, known, every = random.Random(cached).sample, KnownAddresses(), addresses(5)
    answers = [draw(every, 3) for _ in range(200)]
    results = [known.update(answer) for answer in answers for _ in range(cached)]
    assert (drops(results[5 * cached :]), results[-1]) == (0, every)


@pytest.mark.parametrize(
    ("answer", "needed"), [(addresses(31), 5), (addresses(2), 5), ([*addresses(31), "new"], 10)]
)
def test_a_repeated_answer_is_complete_also_after_an_address_was_away(answer, needed):
    known = KnownAddresses()
    for number in [32] * 50 + [31] * 50 + [32] * 50:
        known.update(addresses(number))
    assert answers_until(answer, known, lambda: answer) <= needed


def test_one_short_answer_drops_nothing():
    known = KnownAddresses(addresses(50))
    assert known.update(addresses(49)) == known.update(addresses(1)) == addresses(50)


@pytest.mark.slow
def test_ever_new_addresses_do_not_pile_up():
    known, numbers = KnownAddresses(), count()
    assert max(len(known.update([str(next(numbers))])) for _ in range(1800)) < 1700
