"""Run a target with one seed after the other.

A target makes one input from its random numbers, and returns True if the decoder accepted it. Any
exception is a finding, and so is an input that takes too much processor time.
"""

import math
import signal
import time
import traceback
from dataclasses import dataclass, field
from random import Random

from tests.fuzz import samples
from tests.fuzz.byte_targets import handshakes, zmtp
from tests.fuzz.http_target import http
from tests.fuzz.message_targets import replies, requests, workers

TARGETS = {one.__name__: one for one in (zmtp, handshakes, requests, workers, replies, http)}
INPUT_CPU_S_MAX = 2.0


class TooSlow(BaseException):
    """Not an Exception, because some decoders catch all of those."""


@dataclass
class Result:
    inputs: int = 0
    accepted: int = 0
    findings: dict = field(default_factory=dict)
    """The first seed and its traceback, for each line that has raised."""


def run(target, seeds, cpu_s=math.inf):
    """Try the seeds until they or the processor time are used up."""
    samples.payloads()  # its imports must not count as the time of an input
    result, end_at = Result(), time.process_time() + cpu_s
    previous = signal.signal(signal.SIGPROF, _interrupt)
    try:
        for seed in seeds:
            _try_seed(target, seed, result)
            if time.process_time() >= end_at:
                break
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, previous)
    return result


def _try_seed(target, seed, result):
    result.inputs += 1
    signal.setitimer(signal.ITIMER_PROF, INPUT_CPU_S_MAX)
    try:
        result.accepted += target(Random(seed))
    except (Exception, TooSlow) as error:
        place = traceback.extract_tb(error.__traceback__)[-1]
        result.findings.setdefault((place.filename, place.lineno), (seed, traceback.format_exc()))


def _interrupt(*_):
    raise TooSlow(f"one input took {INPUT_CPU_S_MAX} s of processor time")
