"""A digest tells whether a value has changed."""

import threading
from types import SimpleNamespace

from balancer.executor.globals.digests import QUICK_OBJECTS, digest, ids_within


class WithOwnState:
    reads = 0

    def __getstate__(self):
        type(self).reads += 1
        return {}


def test_a_digest_follows_the_content_at_any_depth():
    value, equal = ({"sizes": [1, SimpleNamespace(width=2)]} for _ in range(2))
    assert digest(value) == digest(equal)
    value["sizes"][1].width = 3
    assert digest(value) != digest(equal)


def test_only_the_full_digest_of_a_large_value_is_complete():
    value = [SimpleNamespace(size=0) for _ in range(3 * QUICK_OBJECTS)]
    quick, full = digest(value, is_quick=True), digest(value)
    assert (quick.is_complete, full.is_complete) == (False, True)
    value[len(value) // 2].size = 1
    assert digest(value) != full


def test_a_quick_digest_runs_no_code_of_the_program():
    before = WithOwnState.reads
    found = digest(WithOwnState(), is_quick=True)
    assert (found.is_complete, found.is_plain, WithOwnState.reads) == (False, False, before)


def test_a_part_that_cannot_be_pickled_makes_the_digest_incomplete():
    assert not digest([threading.Lock()]).is_complete


def test_the_ids_within_a_value_are_those_of_its_mutable_objects():
    value = [inner := {"name": "text"}, (1, 2)]
    assert ids_within(value) == {id(value), id(inner)}
