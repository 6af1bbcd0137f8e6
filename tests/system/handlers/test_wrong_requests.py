"""A handler says that a request is wrong, and its client gets the handler's text at once."""

import pytest

import balancer
from balancer import Cluster, errors
from tests.support.handlers import worker_jobs as jobs


@pytest.mark.parametrize("workers", [0, 2])
def test_a_handler_that_raises_bad_request_gives_a_400_with_its_text_after_one_attempt(
    workers: int,
) -> None:
    with Cluster(jobs.check_size, workers=workers) as cluster:
        for kind in (errors.BadRequest, balancer.BadRequest):
            with pytest.raises(kind, match=r"^size is missing$") as caught:
                cluster.call({})
        error = caught.value
        assert (error.status, error.reply.attempts, error.tries) == (400, 1, ())
        assert not error.may_have_run
        assert cluster.call({"size": 3}) == 3
