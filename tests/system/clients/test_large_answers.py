"""A large answer is received into one buffer, whose memory the next call uses again."""

import os
import platform
import subprocess
import sys
import tracemalloc

import pytest

from balancer import Cluster
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

FAULTS = """
import resource
from balancer import Cluster
from tests.system.clients.test_large_answers import echo

def faults(): return resource.getrusage(resource.RUSAGE_SELF).ru_minflt

with Cluster(echo, workers=1) as cluster:
    picture = bytes(range(250)) * 4000
    for calls in 5, 20:
        before = faults()
        for _ in range(calls):
            assert len(cluster.call(picture)) == len(picture)
    print((faults() - before) * resource.getpagesize() / calls / len(picture))
"""
ASYNC_FAULTS = """
import asyncio, resource, numpy
from balancer import AsyncClient, Cluster

def faults(): return resource.getrusage(resource.RUSAGE_SELF).ru_minflt

async def main(address):
    picture = numpy.ones(6_000_000, "u1")
    async with AsyncClient(address) as client:
        for calls in 5, 20:
            before = faults()
            for _ in range(calls):
                assert len(await client.call(picture)) == len(picture)
    print((faults() - before) * resource.getpagesize() / calls / len(picture))

with Cluster("workers.demo:echo", workers=1) as cluster:
    asyncio.run(main(cluster.address))
"""
SIGNALS = f"""
import itertools, signal, time
from balancer import Cluster
from tests.system.clients.test_large_answers import echo

def interrupt(*_):
    if is_armed:
        raise ZeroDivisionError

signal.signal(signal.SIGALRM, interrupt)
is_armed, interruptions, size_bytes = False, 0, 1_500_000
with Cluster(echo, workers=1, timeout={PATIENCE_S}) as cluster:
    for percent in itertools.cycle(range(1, 100)):
        began_at = time.monotonic()
        assert cluster.call(size_bytes, once=True) == bytes(size_bytes)  # it is not sent again
        if interruptions == 100:
            break
        try:
            is_armed = True
            signal.setitimer(signal.ITIMER_REAL, (time.monotonic() - began_at) * percent / 100)
            cluster.call(size_bytes)
            is_armed = False
        except ZeroDivisionError:
            is_armed, interruptions = False, interruptions + 1
        signal.setitimer(signal.ITIMER_REAL, 0)
print(interruptions)
"""


def echo(request):
    return bytes(request) if isinstance(request, int) else request


def test_answers_of_all_sizes_arrive_whole_and_in_any_mix():
    sizes = [1, 65_400, 65_536, 65_600, 3, 1_000_000, 200_000, 200, 3_000_000, 70_000] * 3
    payloads = [*map(os.urandom, sizes)]
    with Cluster(echo, workers=2, timeout=PATIENCE_S) as cluster:
        assert [cluster.call(one) for one in payloads] == payloads
        assert [*cluster.map(payloads)] == payloads


def test_the_caller_holds_an_answer_only_as_its_buffer_and_its_value():
    size_bytes = 3_000_000
    with Cluster(echo, workers=1, timeout=PATIENCE_S) as cluster:
        cluster.call(size_bytes)
        tracemalloc.start()
        try:
            cluster.call(size_bytes)
            _, peak_bytes = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert 2 * size_bytes < peak_bytes < 2.1 * size_bytes


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="it tests glibc's allocator")
@pytest.mark.parametrize("program", [FAULTS, ASYNC_FAULTS], ids=["Client", "AsyncClient"])
def test_a_call_faults_in_no_fresh_memory(program):
    output = subprocess.check_output([sys.executable, "-c", program], cwd=PROJECT)
    assert float(output) < 1


def test_signal_handlers_that_raise_lose_no_part_of_a_large_answer():
    interruptions = subprocess.check_output([sys.executable, "-c", SIGNALS], cwd=PROJECT)
    assert int(interruptions) == 100
