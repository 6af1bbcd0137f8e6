"""The row that measures what open event streams cost all processes of a server."""

import select
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from http.client import HTTPResponse
from typing import NamedTuple

from tests.support.measured_processes import PeerFailed, pss_bytes
from tests.support.processes import process_tree
from tests.support.web.event_streams import event_streams, next_event
from tests.tools.benchmarks.concurrency.servers import ASGI, OURS, Server, Setting, started

WARM_UP_STREAMS = 20
"""They stay open and do not count. The first streams of a process also load code."""


class Cost(NamedTuple):
    memory_bytes: int
    cores: float


def streams(setting: Setting) -> Iterator[str]:
    """FastAPI, event streams that are silent after their first event"""
    yield f"{'':22}streams  memory for each  CPU, of one core"
    for name in ("uvicorn", OURS):
        concurrency = WARM_UP_STREAMS + max(setting.streams)
        with started(name, ASGI, setting.workers, concurrency) as server:
            before, *costs = _costs(server, setting)
        yield f"{name:22}{0:7}{'-':>17}{before.cores:18.1%}"
        for count, cost in zip(setting.streams, costs, strict=True):
            each_kb = (cost.memory_bytes - before.memory_bytes) / count / 1000
            yield f"{name:22}{count:7,}{each_kb:14.1f} kB{cost.cores:18.1%}"


def _costs(server: Server, setting: Setting) -> list[Cost]:
    """Return the cost after the warm-up, and with each number of further streams."""
    costs = []
    responses: list[HTTPResponse] = []
    with ExitStack() as stack:
        for count in (0, *setting.streams):
            missing = WARM_UP_STREAMS + count - len(responses)
            for response in stack.enter_context(event_streams(server.http, "/events", missing)):
                next_event(response)
                responses.append(response)
            costs.append(_cost_of_silence(server, setting.silence_s))
            _check_open(responses)
    return costs


def _cost_of_silence(server: Server, silence_s: float) -> Cost:
    before_s = server.cpu_s()
    began_at = time.monotonic()
    time.sleep(silence_s)
    cores = (server.cpu_s() - before_s) / (time.monotonic() - began_at)
    return Cost(sum(pss_bytes(pid, "Pss_Anon") for pid in process_tree(server.pid)), cores)


def _check_open(responses: Sequence[HTTPResponse]) -> None:
    """Raise PeerFailed if a stream has ended. An open one has nothing to read."""
    poll = select.poll()
    for response in responses:
        poll.register(response, select.POLLIN)
    if ended := poll.poll(0):
        raise PeerFailed(f"{len(ended)} of {len(responses)} streams have ended")
