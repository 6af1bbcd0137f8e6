"""The selection of rows is pairwise."""

from itertools import combinations, product

from tests.system.guarantees.items.deployment import KINDS
from tests.system.guarantees.items.events import EVENTS
from tests.system.guarantees.items.rows import PAIRWISE
from tests.system.guarantees.items.senders import SENDERS


def test_any_two_values_meet_in_some_row():
    columns = EVENTS, KINDS, SENDERS, (False, True)
    for a, b in combinations(range(len(columns)), 2):
        assert {(row[a], row[b]) for row in PAIRWISE} == set(product(columns[a], columns[b]))
