"""The thread that sends what an application has written ticks until nothing is left."""

import threading
from queue import SimpleQueue

from balancer.worker.streaming import flush_thread
from tests.support.waiting import PATIENCE_S


def test_one_other_thread_ticks_while_there_is_work_and_again_after_a_start(monkeypatch):
    monkeypatch.setattr(flush_thread, "TICK_S", 0)
    has_work, ticks = [True, False, True, False], SimpleQueue()

    def tick():
        goes_on = has_work.pop(0)
        ticks.put(threading.get_ident())
        if not has_work:
            raise SystemExit  # ends the thread, which would otherwise outlive this test
        return goes_on

    ticker, threads = flush_thread.Ticker(tick), set()
    for left in (2, 0):
        ticker.start()
        threads |= {ticks.get(timeout=PATIENCE_S) for _ in range(2)}
        assert len(has_work) == left
    assert len(threads - {threading.get_ident()}) == 1
