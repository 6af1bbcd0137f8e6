"""The question for background work on each kind of link, against workers of other versions."""

import math
from contextlib import closing, contextmanager

import msgpack
import pytest
import zmq

from balancer.protocol.vocabulary import WorkerId
from balancer.protocol.wire import lane_messages, worker_messages
from balancer.router.core.events import (
    IdleAnswered,
    WorkerClosing,
    WorkerConnected,
    WorkerLost,
    WorkerReady,
)
from balancer.router.links.lane_link import LaneLink
from balancer.router.links.link import Link
from balancer.router.links.pongs import UNKNOWN_WORK
from balancer.router.links.worker_socket import Target
from tests.support.link_events import read_until
from tests.support.waiting import PATIENCE_S

WORKER = WorkerId("w-1", 1)
NO_WORK = worker_messages.encode_idle_answer("")


@contextmanager
def asked(has_lanes):
    """Yield a link that has asked its worker, a function that replies, and the worker's socket."""
    with zmq.Context() as context, context.socket(zmq.ROUTER) as socket:
        socket.rcvtimeo = int(PATIENCE_S * 1000)
        socket.linger = 0
        socket.bind("tcp://127.0.0.1:*")
        target = Target(WORKER, socket.last_endpoint.decode(), must_ping=True, has_lanes=has_lanes)
        link = LaneLink(context, target, 9999, None) if has_lanes else Link(context, target, 9999)
        with closing(link):
            read_until(link, WorkerConnected)
            envelope = socket.recv_multipart()[:-2]
            socket.send_multipart([*envelope, lane_messages.encode_pong(2)])
            read_until(link, WorkerReady)
            assert link.ask_idle()
            assert socket.recv_multipart() == [*envelope, *worker_messages.IDLE_QUESTION]
            yield link, lambda frames: socket.send_multipart([*envelope, *frames]), socket


@pytest.mark.parametrize("has_lanes", [False, True])
@pytest.mark.parametrize(
    ("reply", "work"),
    [
        (NO_WORK, ""),
        (worker_messages.encode_idle_answer("thread \udc80\n"), r"thread ?\n"),
        ([msgpack.packb({"background_work": "x" * 500})], "x" * 200),
        ([msgpack.packb({"background_work": None})], UNKNOWN_WORK),
        (worker_messages.PONG_EACH, UNKNOWN_WORK),
        ([lane_messages.encode_pong(2)], UNKNOWN_WORK),
        (worker_messages.EMPTY_REPLY, UNKNOWN_WORK),
    ],
)
def test_only_an_empty_text_says_that_there_is_no_work(reply, work, has_lanes):
    with asked(has_lanes) as (link, send, _):
        send(reply)
        assert read_until(link, IdleAnswered) == [IdleAnswered(WORKER, work)]


def test_a_pulse_is_no_answer_and_an_answer_counts_once():
    with asked(has_lanes=True) as (link, send, _):
        closing_notice = lane_messages.encode_notice(lane_messages.Notice("closing"))
        for frames in (lane_messages.PULSE, NO_WORK, NO_WORK, closing_notice):
            send(frames)
        assert read_until(link, WorkerClosing) == [IdleAnswered(WORKER), WorkerClosing(WORKER)]


@pytest.mark.parametrize("has_lanes", [False, True])
def test_a_worker_that_leaves_without_an_answer_is_lost(has_lanes):
    with asked(has_lanes) as (link, _, socket):
        socket.close()
        assert [type(event) for event in read_until(link, WorkerLost)] == [WorkerLost]


def test_the_supervisor_of_a_worker_with_a_key_sets_no_time_limit():
    assert worker_messages.time_limit_s(worker_messages.IDLE_QUESTION) == math.inf
