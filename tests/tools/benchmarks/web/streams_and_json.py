"""Time streams and large JSON results, beside a Pipe and beside FastAPI in uvicorn.

Each side has one worker for a function, and one caller. The sides are started first, and then take
turns. A time lasts from the call to the last byte or token, and is the median of the rounds. The
ratio is our time divided by theirs: the median of the rounds, with the lowest and the highest.
Each result is checked, outside its time. The extra ``bench`` installs the programs.
"""

import argparse
import json
import multiprocessing
import time
from functools import partial
from statistics import median

from balancer import Cluster
from tests.support.statistics_of_rounds import with_range
from tests.support.web.gateway import gateway
from tests.support.web.servers import other_server
from tests.tools.benchmarks.web import results

TOKENS = 10_000
RECORDS = 1000
VECTORS = 200
WARM_UP_ROUNDS = 2


def compare(title, ours, theirs, is_right, rounds):
    def seconds_of(run):
        began_at = time.perf_counter()
        result = run()
        seconds = time.perf_counter() - began_at
        assert is_right(result), f"{title}: a wrong result"
        return seconds

    turns = [(seconds_of(ours), seconds_of(theirs)) for _ in range(WARM_UP_ROUNDS + rounds)]
    del turns[:WARM_UP_ROUNDS]
    here_ms, there_ms = (1000 * median(column) for column in zip(*turns, strict=True))
    ratio = with_range([here / there for here, there in turns])
    print(f"{title}: {here_ms:.1f} ms here, {there_ms:.1f} ms there, ratio {ratio}", flush=True)


def send_tokens(pipe):
    while count := pipe.recv():
        for token in results.tokens(count):
            pipe.send(token)
        pipe.send(None)


def in_python(rounds):
    context = multiprocessing.get_context("spawn")
    here, there = context.Pipe()
    sender = context.Process(target=send_tokens, args=[there], daemon=True)
    sender.start()

    def through_pipe():
        here.send(TOKENS)
        return [*iter(here.recv, None)]

    with Cluster(f"{results.__name__}:tokens", workers=1) as cluster:
        compare(
            f"a stream of {TOKENS} tokens, beside a Pipe",
            lambda: [*cluster.stream(TOKENS)],
            through_pipe,
            lambda found: found == [*results.tokens(TOKENS)],
            rounds,
        )
    here.send(0)
    sender.join()


def has_json(expected, answer):
    return answer.json == expected


def has_tokens(answer):
    events = answer.text.split("\n\n")[:-1]
    return [json.loads(one.removeprefix("data: ")) for one in events] == [*results.tokens(TOKENS)]


def over_http(rounds):
    records = [{**one, "day": str(one["day"])} for one in results.records(RECORDS)]
    rows = [
        ("tokens", TOKENS, "text/event-stream", has_tokens),
        ("vectors", VECTORS, "*/*", partial(has_json, results.vectors(VECTORS).tolist())),
        ("records", RECORDS, "*/*", partial(has_json, records)),
    ]
    functions = [f"{results.__name__}:{name}" for name, *_ in rows]
    with (
        gateway(*functions, "-w", "1", workers=len(functions)) as ours,
        other_server("uvicorn", f"{results.__name__}:asgi") as theirs,
    ):
        for name, count, accept, is_right in rows:
            compare(
                f"{count} {name} over HTTP, beside FastAPI",
                partial(ours.post, f"/{name}", count, accept=accept),
                partial(theirs.post, f"/{name}", count, accept=accept),
                is_right,
                rounds,
            )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    rounds = parser.parse_args().rounds
    in_python(rounds)
    over_http(rounds)
