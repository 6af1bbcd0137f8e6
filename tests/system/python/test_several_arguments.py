"""Several arguments fill several parameters in every kind of worker and of call."""

from decimal import Decimal

import pytest

from balancer import Cluster, task


class Scales:
    @task
    def plain(self, number, factor=2):
        return number * factor

    @task
    async def awaited(self, number, factor=2):
        return number * factor

    @task
    def chunks(self, number, factor=2):
        yield number * factor

    @task
    async def awaited_chunks(self, number, factor=2):
        yield number * factor


@pytest.mark.parametrize(
    "options", [{"workers": 0}, {"workers": 1}, {"workers": 1, "concurrency": 2}], ids=str
)
def test_several_arguments_differ_from_one_list(options):
    with Cluster(Scales, **options) as cluster:
        for arguments, result in ((5, 3), 15), ((Decimal(5), 3), 15), (([5, 3],), [5, 3, 5, 3]):
            assert cluster.call.plain(*arguments) == cluster.call.awaited(*arguments) == result
            assert cluster.submit(*arguments, route="plain").result() == result
            assert [*cluster.stream.chunks(*arguments)] == [result]
            assert [*cluster.stream.awaited_chunks(*arguments)] == [result]
