"""``current().temp_dir`` in a handler that runs in its caller's process."""

import os

from balancer import Cluster, current


def name_temp_dir(request):
    return str(current().temp_dir) if current().temp_dir.is_dir() else None


def test_a_handler_in_the_callers_process_has_a_temp_dir_too():
    with Cluster(name_temp_dir, workers=0) as cluster:
        assert not os.path.exists(cluster.call(0))
