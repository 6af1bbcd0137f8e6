"""A worker keeps the freed memory of a large payload, unless it has a limit or several threads."""

import pytest

from balancer import Cluster

HANDLER = """
import ctypes
from balancer.worker.lifetime.recycling import rss_bytes

libc = ctypes.CDLL(None)
malloc, free = libc.malloc, libc.free
malloc.restype, free.argtypes = ctypes.c_void_p, [ctypes.c_void_p]

def kept_mib(size_bytes):
    before_bytes = rss_bytes()
    for block in [ctypes.memset(malloc(size_bytes), 1, size_bytes) for _ in range(3)]:
        free(block)
    return (rss_bytes() - before_bytes) >> 20
"""


@pytest.mark.parametrize(
    ("options", "keeps"),
    [
        ({}, True),
        ({"concurrency": 2}, False),
        ({"max_rss": "1GiB"}, False),
        ({"memory_limit": "1GiB"}, False),
        ({"memory_limit": "1GiB", "preload": True}, False),
    ],
)
def test_the_three_blocks_of_the_largest_call(tmp_path, monkeypatch, options, keeps):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "blocks.py").write_text(HANDLER)
    with Cluster("blocks:kept_mib", workers=1, **options) as cluster:
        assert (cluster.call(16 << 20) > 32) == keeps
