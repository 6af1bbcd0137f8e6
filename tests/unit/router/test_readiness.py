"""What the balancer tells clients about its readiness, and which requests they get back."""

from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.protocol.vocabulary import ClientId
from balancer.router.core.events import RequestsRecalled, SlotAdded, SlotSpare
from balancer.router.readiness import Readiness
from tests.support.core.story import POOL, START, Story, comes_up, dies, nothing, request


def ready_after(story, readiness, *events):
    story.at(START, *events)
    readiness.on_worker_changed()
    return readiness.is_ready()


def test_at_the_start_every_pool_needs_a_worker_and_later_any_pool():
    story = Story(pools={"x": "-a", "y": "-b"})
    readiness = Readiness(story.core.pools)
    steps = [comes_up("a"), comes_up("b"), [dies("a")], [dies("b")]]
    assert [ready_after(story, readiness, *step) for step in steps] == [False, True, True, False]


def test_a_pool_that_starts_workers_on_demand_is_ready_unless_one_is_down():
    story = Story(pools={POOL: ""}, settings={POOL: PoolSettings(range=WorkerRange(0))})
    readiness = Readiness(story.core.pools)
    assert ready_after(story, readiness, SlotAdded("a", POOL), SlotSpare("a", POOL))
    assert ready_after(story, readiness, request(1))
    assert not ready_after(story, readiness, SlotAdded("b", POOL))


def test_a_client_gets_back_only_its_own_requests_that_have_not_run():
    story = Story(pools={"x": "a", "y": "-b"})
    story.at(START, request(1), nothing("a"), request(2), request(3), request(4, "other"))
    assert story.at(START, RequestsRecalled(ClientId(b"client"))) == ["3 <- 503 no_workers"]
