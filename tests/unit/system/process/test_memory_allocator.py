"""What the allocator is told, in processes of their own: whether freed memory is mapped anew."""

import ctypes
import os
import subprocess
import sys

import pytest

from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

FAULTS = """
import ctypes, resource, sys, sysconfig
from balancer.system.process.memory_allocator import keep_freed_memory

libc = ctypes.CDLL(None)
libc.malloc.restype, libc.free.argtypes = ctypes.c_void_p, [ctypes.c_void_p]

def use_objects():
    return [bytearray(1_000_000) for _ in range(8)]

def use_malloc():
    blocks = [libc.malloc(ctypes.c_size_t(1_000_000)) for _ in range(8)]
    for block in blocks:
        ctypes.memset(block, 1, 1_000_000)
    for block in blocks:
        libc.free(block)

# A free-threaded Python takes its objects from mimalloc. Only libraries such as libzmq use malloc.
use = use_malloc if sysconfig.get_config_var("Py_GIL_DISABLED") else use_objects
if "keep" in sys.argv:
    keep_freed_memory()
use()
before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
for _ in range(20):
    use()
print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
"""

pytestmark = pytest.mark.skipif(
    not hasattr(ctypes.CDLL(None), "mallopt"), reason="this C library has no mallopt"
)


def faults(*arguments: str, **variables: str) -> int:
    """How many pages had to be mapped while eight megabytes were used and freed twenty times."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("MALLOC_")}
    done = subprocess.run(
        [sys.executable, "-c", FAULTS, *arguments],
        cwd=PROJECT,
        env=clean | variables,
        capture_output=True,
        text=True,
        check=True,
        timeout=PATIENCE_S,
    )
    return int(done.stdout)


@pytest.mark.slow
def test_freed_memory_is_used_again_without_being_mapped_anew() -> None:
    assert faults() > 10_000
    assert faults("keep") < 1_000


@pytest.mark.slow
def test_allocator_variables_set_by_the_user_are_not_overridden() -> None:
    assert faults("keep", MALLOC_TRIM_THRESHOLD_="131072", MALLOC_MMAP_THRESHOLD_="131072") > 10_000
