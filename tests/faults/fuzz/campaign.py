"""Run a target with one seed after the other.

A target makes one input from its random numbers, and returns True if the decoder accepted it. Any
exception is a finding, and so is an input that takes too much processor time.
"""

import signal
import traceback
from dataclasses import dataclass, field
from random import Random

from tests.faults.fuzz import samples
from tests.faults.fuzz.byte_targets import handshakes
from tests.faults.fuzz.http_target import http
from tests.faults.fuzz.message_targets import replies, requests, workers
from tests.support.waiting import PATIENCE_S

TARGETS = {one.__name__: one for one in (handshakes, requests, workers, replies, http)}


class TooSlow(BaseException):
    """Not an Exception, because some decoders catch all of those."""


@dataclass
class Result:
    inputs: int = 0
    accepted: int = 0
    findings: dict = field(default_factory=dict)
    """The first seed and its traceback, for each line that has raised."""


def run(target, seeds, input_cpu_s_max=PATIENCE_S):
    """Try all the seeds."""
    samples.payloads()  # its imports must not count as the time of an input

    def interrupt(*_):
        raise TooSlow(f"one input took {input_cpu_s_max} s of processor time")

    result = Result()
    previous = signal.signal(signal.SIGPROF, interrupt)
    try:
        for seed in seeds:
            _try_seed(target, seed, result, input_cpu_s_max)
    finally:
        signal.signal(signal.SIGPROF, previous)
    return result


def _try_seed(target, seed, result, cpu_s_max):
    result.inputs += 1
    try:
        signal.setitimer(signal.ITIMER_PROF, cpu_s_max)
        result.accepted += target(Random(seed))
    except (Exception, TooSlow) as error:
        place = traceback.extract_tb(error.__traceback__)[-1]
        result.findings.setdefault((place.filename, place.lineno), (seed, traceback.format_exc()))
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
