"""Many new interpreters start over several turns of the event loop."""

from unittest.mock import Mock

from balancer.launcher.interpreter_queue import STARTS_AT_ONCE_MAX, InterpreterQueue
from balancer.system.process.timers import TimerQueue


def test_after_the_first_few_one_process_starts_in_each_turn_unless_it_was_cancelled():
    timers, started = TimerQueue(), []
    queue = InterpreterQueue(Mock(after=timers.add))
    processes = [Mock(exit_code=None) for _ in range(STARTS_AT_ONCE_MAX + 3)]
    for process in processes:
        process.start_interpreter = lambda process=process: started.append(process)
        queue.start(process)
    *first, cancelled, next_one, last = processes
    assert started == first
    assert [one for one in processes if one.on_queued.called] == [cancelled, next_one, last]
    cancelled.exit_code = -9
    timers.run_next()
    assert started == [*first, next_one]
    assert not queue.admit()
    timers.run_next()
    assert started == [*first, next_one, last]
    timers.run_next()
    assert queue.admit()
