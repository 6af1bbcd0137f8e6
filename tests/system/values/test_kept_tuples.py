"""``register_type(tuple)``."""

import subprocess
import sys

from balancer import Client
from tests.support.processes import PROJECT
from tests.support.web.gateway import gateway

PROGRAM = "tests.system.values.kept_tuples"


def test_tuples_stay_tuples_if_both_ends_have_registered_them():
    printed = subprocess.check_output([sys.executable, "-m", PROGRAM], cwd=PROJECT)
    assert printed.split() == [b"kept"] * 3


def test_other_peers_get_lists():
    with gateway(f"{PROGRAM}:Jobs", "-w", "1", workers=1) as http:
        assert http.post("/pair", 1).json == [1, [2, [3]]]
        with Client(http.cluster.address) as client:
            assert client.call.pair(1) == [1, [2, [3]]]
            assert client.call.both((1, 2)) == [1, 2]
