"""How the open files of the balancer are divided among clients and workers."""

import pytest

from balancer.system.process.descriptor_limit import descriptors_for_clients


@pytest.mark.parametrize(
    ("all_of_them", "workers", "clients"),
    [
        (1 << 20, 4, (1 << 20) - 5708),
        (1 << 20, 1000, (1 << 20) - 19_100),
        (11_416, 4, 5708),
        (4096, 4, 2048),
        (20, 4, 10),
    ],
)
def test_clients_get_the_descriptors_that_workers_do_not_need_but_at_least_half(
    all_of_them: int, workers: int, clients: int
) -> None:
    assert descriptors_for_clients(all_of_them, workers) == clients
