"""Check that a helper process of the launcher answers its pings while it waits for something."""

from tests.support.waiting import wait_until

INTERVAL_S = 0.02


def assert_that_it_answers_pings(process, loop, condition):
    """Start the process. It must answer three pings after the condition has become true."""

    def turn():
        loop.after(INTERVAL_S, lambda: None)
        loop.turn()

    process.start()
    try:
        wait_until(condition, step=turn)
        for _ in range(3):
            process.ping_s = None
            wait_until(lambda: process.ping_s, step=turn)
        assert process.restarts == 0
    finally:
        process.kill()
        wait_until(lambda: process.process is None, step=turn)
