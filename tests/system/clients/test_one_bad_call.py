"""Nothing in one call's options or payload fails another call of its client."""

import asyncio
import math
from contextlib import suppress
from decimal import Decimal
from enum import IntEnum, StrEnum
from fractions import Fraction

import numpy
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from balancer import AsyncClient, BadRequest, Client, Cluster, ClusterError, HandlerError
from tests.support.waiting import NEVER_S, PATIENCE_S
from tests.system.clients.option_jobs import echo, holds_itself

HALF_AN_EMOJI = "ann\ud83d"
HUGE = "k" * 40_000_000
"""Far above the size at which the balancer closes a connection."""
REFUSALS = (TypeError, ValueError, OverflowError, ClusterError)


class Unhashable(str):
    __hash__ = None


ODD = [
    None,
    True,
    0,
    1,
    -1,
    1 << 70,
    1e-9,
    1e300,
    math.inf,
    math.nan,
    b"a",
    [1],
    {},
    "",
    "a" * 5000,
]
ODD += [HALF_AN_EMOJI, Unhashable("a"), StrEnum("Name", "A").A, IntEnum("Number", "A").A]
ODD += [Decimal(2), Fraction(5, 2), numpy.True_, numpy.int64(1), numpy.float32(2), numpy.str_("a")]
ODD += [numpy.ones(2), object()]
VALUES = st.sampled_from(ODD) | st.text(st.characters(categories=["Cs", "Ll", "Cc"]), max_size=3)
NAMES = st.sampled_from(["timeout", "once", "id", "try_timeout", "priority", "route", "key"])
OPTIONS = st.dictionaries(NAMES, VALUES, min_size=1, max_size=2)


@pytest.fixture(scope="module")
def cluster():
    # The drawn time limits can be so short that they count as hangs.
    with Cluster(echo, workers=2, max_body="1MiB", ejection="off") as cluster:
        yield cluster


def with_examples(test):
    for options in (
        {"key": HALF_AN_EMOJI},
        {"route": HALF_AN_EMOJI},
        {"key": Unhashable("a")},
        {"once": numpy.True_},
    ):
        test = example(options=options, payload=1)(test)
    return settings(max_examples=60)(given(options=OPTIONS, payload=VALUES)(test))


@pytest.mark.parametrize("method", ["call", "submit", "map"])
@with_examples
def test_the_other_calls_of_a_client_are_answered(cluster, method, options, payload):
    with Client(cluster.address, timeout=NEVER_S) as client:
        before = client.submit("before")
        with suppress(*REFUSALS):
            match method:
                case "call":
                    client.call(payload, **options)
                case "submit":
                    client.submit(payload, **options).result(PATIENCE_S)
                case "map":
                    [*client.map([payload] * 2, **options)]
        after = client.submit("after")
        assert (before.result(PATIENCE_S), after.result(PATIENCE_S)) == (["before"], ["after"])


@pytest.mark.parametrize("method", ["call", "submit", "map"])
@with_examples
def test_the_other_calls_of_an_async_client_are_answered(cluster, method, options, payload):
    async def odd_call(client):
        with suppress(*REFUSALS):
            if method == "map":
                [one async for one in client.map([payload] * 2, **options)]
            else:
                await getattr(client, method)(payload, **options)

    async def run():
        async with AsyncClient(cluster.address, timeout=NEVER_S) as client:
            calls = client.call("before"), odd_call(client), client.call("after")
            return await asyncio.wait_for(asyncio.gather(*calls), PATIENCE_S)

    assert asyncio.run(run()) == [["before"], None, ["after"]]


def test_a_key_with_a_surrogate_works_and_numpys_true_is_true(cluster):
    assert cluster.call(1, key=HALF_AN_EMOJI) == [1]
    assert cluster.call(1, once=numpy.True_, id="only once") == [1]
    with pytest.raises(ClusterError) as refused:
        cluster.call(1, once=numpy.True_, id="only once")
    assert refused.value.reply.reason == "duplicate"


def test_an_option_that_cannot_be_written_is_refused_with_advice_that_works(cluster):
    with pytest.raises(BadRequest, match="plain str"):
        cluster.call(1, key=Unhashable("a"))
    assert cluster.call(1, key=str(Unhashable("a"))) == [1]


def test_a_huge_key_is_refused_before_it_costs_the_connection(cluster):
    with pytest.raises(BadRequest, match=r"the limit is 4096.*pass a short") as refused:
        cluster.call(1, key=HUGE)
    assert (refused.value.reply.reason, refused.value.reply.may_have_run) == ("malformed", False)
    assert cluster.call(1, key=HUGE[:200]) == [1]


def test_a_result_that_holds_itself_costs_its_worker_little_memory():
    with Cluster(holds_itself, workers=1) as cluster:
        before_mib = cluster.call(None)
        with pytest.raises(HandlerError, match="contains itself"):
            cluster.call(1)
        assert cluster.call(None) - before_mib < 50
