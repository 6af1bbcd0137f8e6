"""Some broken connections of each kind do no harm to a cluster and its remote worker."""

from tests.faults.fuzz.broken_peers import KINDS
from tests.faults.fuzz.connections import run


def test_a_good_client_is_served_beside_broken_connections(tmp_path):
    assert run(tmp_path, 12 * len(KINDS)) == []
