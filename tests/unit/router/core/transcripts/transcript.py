"""Read a plain-text transcript, play it through the real core, and write down what happens.

A transcript is a list of pools, maybe ranges, limits, lanes and what workers do with a batch, then
dated commands; beneath each command stands its trace, indented. Seconds count from 0. What happens
by itself is shown by ``time passes``. A pool with a range begins with its lower bound. A
killed process has ended only when the transcript says that it dies.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.protocol.vocabulary import Batching, Outcome, WorkerId
from balancer.router.core.actions import Forward
from balancer.router.core.events import DrainStarted, Event, IdleAnswered, SlotSpare, WorkerBlocked
from tests.support.core import story
from tests.support.core.story import START, Story

HERE = Path(__file__).parent
_INDENT = "      "


class TranscriptError(ValueError):
    """The transcript makes no sense; the text says which line and why."""


@dataclass
class _Stage:
    """What the head of a transcript sets up, and which incarnation of a worker is meant."""

    pools: dict[str, str]
    limits: dict[str, Any]
    incarnation: dict[str, int]
    batching: Batching = Batching.NONE
    lanes: int = 1
    is_ours: bool = True
    least: dict[str, int] = field(default_factory=dict)
    """The lower bound of each pool with a range."""
    overflow: dict[str, str] = field(default_factory=dict)
    story: Story | None = None
    lane_of: dict[tuple[str, int], WorkerId] = field(default_factory=dict)
    """Where each slot has got each request."""

    def worker(self, slot: str) -> str:
        return f"{slot}#{self.incarnation[slot]}"

    def next_worker(self, slot: str) -> str:
        self.incarnation[slot] += 1
        return self.worker(slot)

    def spare(self, slot: str) -> SlotSpare:
        [pool] = (pool for pool, slots in self.pools.items() if slot in slots.split())
        return SlotSpare(slot, pool)


def play(text: str) -> str:
    """The transcript with the traces that the core gives today."""
    stage = _Stage({}, {}, {})
    written: list[str] = []
    for number, line in enumerate(text.splitlines(), 1):
        if line.startswith((" ", "\t")):
            continue
        written.append(line.rstrip())
        if line.strip() and not line.startswith("#"):
            try:
                written += [_INDENT + sentence for sentence in _obey(stage, line)]
            except (KeyError, TypeError, ValueError) as error:
                raise TranscriptError(f"line {number}: {line!r}: {error}") from error
    if stage.story is None:
        raise TranscriptError("no command in it")
    return "\n".join(written).strip("\n") + "\n"


def _obey(stage: _Stage, line: str) -> list[str]:
    if match := re.fullmatch(r"pool (\w+): ([\w ]+)", line):
        stage.pools[match[1]] = match[2]
        stage.incarnation |= dict.fromkeys(match[2].split(), 1)
    elif match := re.fullmatch(r"range (\w+): (\d+)\.\.(\d+)", line):
        if int(match[3]) != len(stage.pools[match[1]].split()):
            raise ValueError("the pool's slots are its upper bound")
        stage.least[match[1]] = int(match[2])
    elif match := re.fullmatch(r"overflow (\w+): (\w+)", line):
        stage.overflow[match[1]] = match[2]
    elif match := re.fullmatch(r"limit (\w+): (\S+)", line):
        stage.limits[match[1]] = _value(match[2])
    elif match := re.fullmatch(r"batches: (\w+)", line):
        stage.batching = Batching(match[1])
    elif match := re.fullmatch(r"lanes: (\d+)", line):
        stage.lanes = int(match[1])
    elif line == "workers cannot be killed":
        stage.is_ours = False
    elif match := re.fullmatch(r"(\d+\.\d{3}) (.+)", line):
        return _happen(stage, START + float(match[1]), match[2])
    else:
        raise ValueError("unknown command")
    if stage.story is not None:
        raise ValueError("pools and limits come before the first command")
    return []


def _begin(stage: _Stage) -> Story:
    ranges = {pool: WorkerRange(least, stage.lanes) for pool, least in stage.least.items()}
    settings = {
        pool: PoolSettings(range=ranges.get(pool), overflow=stage.overflow.get(pool))
        for pool in stage.pools
    }
    spare = [slot for pool in ranges for slot in stage.pools[pool].split()[stage.least[pool] :]]
    pools = {
        pool: " ".join(slot for slot in slots.split() if slot not in spare)
        for pool, slots in stage.pools.items()
    }
    stage.incarnation |= dict.fromkeys(spare, 0)
    begun = Story(
        pools=pools,
        batching=stage.batching,
        lanes=stage.lanes,
        settings=settings,
        ends_killed=False,
        is_ours=stage.is_ours,
        **stage.limits,
    )
    begun.at(START, *map(stage.spare, spare))
    return begun


def _happen(stage: _Stage, now: float, command: str) -> list[str]:
    if stage.story is None:
        stage.story = _begin(stage)
    events = _events(stage, command)
    if now < stage.story.now:
        raise ValueError("time runs backwards")
    due = stage.story.core.next_deadline()
    while due is not None and due < now:
        if stage.story.at(due):
            raise ValueError(f"something happens before, at {due - START:.3f}: let time pass")
        due = stage.story.core.next_deadline()
    sentences = stage.story.at(now, *events)
    for action in stage.story.actions:
        if isinstance(action, Forward):
            stage.lane_of[action.worker.slot, action.request] = action.worker
    return sentences


def _events(stage: _Stage, command: str) -> tuple[Event, ...]:
    for pattern, make in _COMMANDS.items():
        if match := re.fullmatch(pattern, command):
            return make(stage, *match.groups())
    raise ValueError("unknown command")


def _request(stage: _Stage, number: str, wishes: str) -> tuple[Event, ...]:
    fields: dict[str, Any] = {}
    for wish in wishes.split():
        name, _, value = wish.partition("=")
        fields[name] = _value(value or "yes")
    return (story.request(int(number), **fields),)


_OUTCOMES = {
    "an answer": Outcome.ANSWER,
    "nothing": Outcome.EMPTY,
    "garbage": Outcome.GARBLED,
    "too late": Outcome.EXPIRED,
}


def _replies(stage: _Stage, slot: str, words: str) -> tuple[Event, ...]:
    outcomes = (_OUTCOMES[word] for word in words.split(", "))
    return (story.replies(stage.worker(slot), *outcomes),)


def _come_back(stage: _Stage, slot: str) -> tuple[Event, ...]:
    worker = stage.next_worker(slot)
    return story.connects(worker), story.ready(worker, stage.batching, stage.lanes)


def _answer_in_lane(stage: _Stage, slot: str, number: str) -> tuple[Event, ...]:
    return (replace(story.answer(slot), worker=stage.lane_of[slot, int(number)]),)


def _block(stage: _Stage, slot: str, number: str, seconds: str) -> tuple[Event, ...]:
    lane = stage.lane_of[slot, int(number)].lane
    return (WorkerBlocked(story.worker_id(stage.worker(slot)), lane, float(seconds)),)


def _value(text: str) -> float | bool | str:
    if text in ("yes", "no"):
        return text == "yes"
    if re.fullmatch(r"\d+", text):
        return int(text)
    return float(text) if re.fullmatch(r"\d+\.\d+", text) else text


_COMMANDS: dict[str, Callable[..., tuple[Event, ...]]] = {
    r"request (\d+)((?: \w+(?:=\S+)?)*)": _request,
    r"(\w+) answers": lambda s, slot: (story.answer(s.worker(slot)),),
    r"(\w+) (?:answers|has cancelled) (\d+)": _answer_in_lane,
    r"(\w+) has been blocked by (\d+) for (\d+) s": _block,
    r"(\w+) raises an error": lambda s, slot: (story.answer(s.worker(slot), 500),),
    r"(\w+) replies with nothing": lambda s, slot: (story.empty(s.worker(slot)),),
    r"(\w+) replies with garbage": lambda s, slot: (story.garbled(s.worker(slot)),),
    r"(\w+) says it is too late": lambda s, slot: (story.expired(s.worker(slot)),),
    r"(\w+) dies": lambda s, slot: (story.dies(s.worker(slot)),),
    r"(\w+) crashes": lambda s, slot: (story.crashes(s.worker(slot)),),
    r"(\w+) turns out to be gone": lambda s, slot: (story.undelivered(s.worker(slot)),),
    r"(\w+) connects": lambda s, slot: (story.connects(s.next_worker(slot)),),
    r"(\w+) is ready": lambda s, slot: (story.ready(s.worker(slot), s.batching, s.lanes),),
    r"(\w+) comes (?:back|up)": _come_back,
    r"(\w+) can stop": lambda s, slot: (IdleAnswered(story.worker_id(s.worker(slot))),),
    r"(\w+) has background work": lambda s, slot: (
        IdleAnswered(story.worker_id(s.worker(slot)), "a thread"),
    ),
    r"(\w+) has exited": lambda s, slot: (s.spare(slot),),
    r"(\w+) replies to each: (.+)": _replies,
    r"client (\w+) leaves": lambda s, client: (story.leaves(client),),
    r"drain for at most (\d+) s": lambda s, seconds: (DrainStarted(float(seconds)),),
    r"time passes": lambda s: (),
}


def transcripts() -> list[Path]:
    return sorted(HERE.glob("*.txt"))
