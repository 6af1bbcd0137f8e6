"""One run of the batch: ``python -m tests.tools.benchmarks.bad_inputs.batch POOL START_METHOD``.

It imports only the pool that it uses. As in most scripts, its futures are global variables, which a
forked worker inherits.
"""

import multiprocessing
import resource
import sys

from tests.tools.benchmarks.bad_inputs.work import negate

WORKERS = 2
TIMEOUT_S = 0.5

pool_name, method = sys.argv[1:]
if pool_name == "Pebble":
    from pebble import ProcessExpired as Crashed
    from pebble import ProcessPool as Pool
else:
    from balancer import Executor as Pool
    from balancer import WorkerDied as Crashed


def outcome_of(future):
    try:
        return -future.result()
    except TimeoutError:
        return "hang"
    except Crashed:
        return "crash"


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    items = list(range(300))
    for number, bad in enumerate(["hang", "crash"] * 4):
        items.insert(15 + 30 * number, bad)
    keyword = "context" if pool_name == "Pebble" else "mp_context"
    options = {} if method == "default" else {keyword: multiprocessing.get_context(method)}
    with Pool(WORKERS, **options) as pool:
        futures = [pool.schedule(negate, [item], timeout=TIMEOUT_S) for item in items]
        outcomes = [outcome_of(future) for future in futures]
    wrong = [pair for pair in zip(items, outcomes, strict=True) if pair[0] != pair[1]]
    assert not wrong, wrong
