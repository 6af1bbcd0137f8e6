"""Reports show the HTTP status of a web application's response."""

import msgpack
import pytest

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.router.core.actions import Answer
from balancer.router.reports.app_statuses import shown_status, with_app_status
from tests.unit.router.reports.monitored_core import A, R


def answer_with(status, value):
    reply = WorkerReply(Outcome.ANSWER, status, msgpack.packb(value))
    return Answer(R, A, reply, 1, (), route=APP_ROUTE)


@pytest.mark.parametrize("http_status", [200, 404, 503])
def test_the_http_status_is_shown_and_the_reply_stays_a_success(http_status):
    reply = with_app_status(answer_with(200, [http_status, [], b"body"])).reply
    assert (shown_status(reply), reply.status) == (http_status, 200)


def test_an_answer_without_a_response_shows_its_own_status():
    assert shown_status(with_app_status(answer_with(500, None)).reply) == 500
