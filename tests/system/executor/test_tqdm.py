"""tqdm can use an Executor in place of a ProcessPoolExecutor."""

import concurrent.futures
import io
import multiprocessing

import pytest
from tqdm import tqdm
from tqdm.contrib.concurrent import process_map

from balancer import Executor
from tests.support.handlers import calls


def test_tqdm_shows_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    """``process_map`` creates its own pool, and gives the workers a lock."""
    monkeypatch.setattr(concurrent.futures, "ProcessPoolExecutor", Executor)
    tqdm.set_lock(multiprocessing.get_context("spawn").RLock())
    screen = io.StringIO()
    numbers = range(5)
    doubled = process_map(calls.double, numbers, max_workers=2, tqdm_class=tqdm, file=screen)
    assert doubled == [*range(0, 10, 2)]
    assert "5/5" in screen.getvalue()
