"""Which pools the name of a function or a pool selects."""

from dataclasses import replace

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.router.core.events import Reconfigured, RequestsArrived, SlotSpare
from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.pools.functions import Functions
from balancer.router.core.pools.routes import Routes
from tests.support.core.story import Story, answer, connects, dies, ready, request

ONE_FRAME = PoolSettings(header=False)


def pool(handler, **settings):
    """Return the settings and the functions of a pool whose worker is ready."""
    module, _, name = handler.partition(":")
    return PoolSettings(handler_name=name, **settings), Functions((name,), (module,))


def starting(handler, **settings):
    return pool(handler, **settings)[0], None


def routes_of(pools):
    order = Pools(pools, {name: settings for name, (settings, _) in pools.items()}).order
    for one in order:
        one.functions = pools[one.name][1]
    return Routes(order)


def selected(route, module=None, **pools):
    return " ".join(one.name for one in routes_of(pools).assign(route, module=module))


@pytest.mark.parametrize(
    ("pools", "name", "expected"),
    [
        ({"sums": pool("jobs:add")}, "add", True),
        ({"sums": pool("jobs:add")}, "sums", True),
        ({"sums": pool("jobs:add")}, "ad", False),
        ({"sums": pool("jobs:add", routes=("plus",))}, "plus", True),
        ({"sums": pool("jobs:add", routes=("plus",))}, "add", False),
        ({"sums": pool("jobs:add", routes=("*",))}, "hello", False),
        ({"sums": pool("jobs:add", routes=("math.*",))}, "math.add", False),
        ({"sums": starting("jobs:add")}, "add", True),
        ({"sums": starting("jobs:add")}, "hello", None),
        ({"sums": pool("jobs:add"), "more": starting("jobs:Api", routes=("*",))}, "hello", None),
        ({"sums": pool("jobs:add"), "more": starting("jobs:cut", routes=("x",))}, "hello", False),
    ],
)
def test_only_an_exact_name_is_served_and_a_starting_pool_may_bring_more(pools, name, expected):
    assert routes_of(pools).has_name(name) is expected


@pytest.mark.parametrize(
    ("route", "expected"),
    [
        ("lookup", "near far"),
        ("delete", "cleaner"),
        ("near", "near far"),
        ("far", "far"),
        ("cleaner", "cleaner"),
        ("lokup", ""),
        ("img/lookup", ""),
        (None, "near cleaner far"),
    ],
)
def test_a_name_selects_only_pools_of_one_function_name(route, expected):
    pools = {"near": pool("a:lookup"), "cleaner": pool("a:delete"), "far": pool("b:lookup")}
    assert selected(route, **pools) == expected


def test_the_only_pool_gets_no_other_name():
    assert [selected(name, a=pool("m:square")) for name in ("square", "a", "cube")] == [
        "a",
        "a",
        "",
    ]


@pytest.mark.parametrize(
    ("route", "expected"),
    [("predict", "old new"), ("predict_v2", "old new"), ("new", "new"), ("delete", "")],
)
def test_pools_with_weights_are_versions_of_one_function(route, expected):
    pools = {"old": pool("m:predict", weight=3), "new": pool("m:predict_v2", weight=1)}
    assert selected(route, **pools) == expected


def test_a_later_function_is_the_fallback_of_a_route_with_its_name():
    task, plain = pool("cache:lookup", routes=("lookup",)), pool("source:lookup")
    assert selected("lookup", task=task, plain=plain) == "task plain"
    assert selected("lookup", plain=plain, task=task) == "task"


def test_a_pool_with_routes_has_no_other_names():
    assert [selected(name, a=pool("m:f", routes=("img",))) for name in "af"] == ["", ""]


@pytest.mark.parametrize(
    ("module", "expected"),
    [
        ("shop.images", "images videos"),
        ("images", "images videos"),
        ("src.shop.images", "images videos"),
        ("videos", "videos"),
        ("ages", ""),
        ("other.images", ""),
        ("videos.Editor", ""),
    ],
)
def test_a_call_of_a_function_begins_at_that_function(module, expected):
    pools = {"images": pool("shop.images:process"), "videos": pool("videos:process")}
    assert selected("process", module, **pools) == expected


def test_a_namesake_gets_no_call_while_the_functions_pool_starts():
    pools = {"images": starting("images:process"), "videos": pool("videos:process")}
    assert selected("process", "images", **pools) == "images"


@pytest.mark.parametrize(("module", "expected"), [("m", "old new"), ("other", "")])
def test_a_namesake_is_refused_beside_weights(module, expected):
    pools = {"old": pool("m:predict", weight=3), "new": pool("n:predict_v2", weight=1)}
    assert selected("predict", module, **pools) == expected


def test_the_configuration_may_give_a_functions_name_to_another_one():
    assert selected("price", "shop", price=pool("m:compute")) == "price"
    assert selected("price", "shop", a=pool("m:compute", routes=("price",))) == "a"


def test_a_pool_for_every_route_gets_no_call_of_a_function_that_is_served():
    assert selected("f", "m", own=pool("m:f"), rest=pool("m:g", routes=("*",))) == "own"


def test_an_unknown_name_is_refused_once_all_handlers_have_loaded():
    one, two = PoolSettings(handler_name="delete"), PoolSettings(handler_name="preview")
    settings = {"one": one, "two": replace(two, routes=("*",))}
    story = Story(pools={"one": "a", "two": "-b"}, settings=settings)
    assert story.at(1000.0, request(1, route="preveiw")) == []
    loaded = Reconfigured(Limits(), ("one", "two"), {"one": one, "two": two})
    assert story.at(1000.0, loaded) == ["1 <- 404 no_route"]
    assert "the pools serve the routes delete, one, preview, two:" in story.refusal().detail


def comes_up_with(worker, handler, routes=()):
    modules = (handler.partition(":")[0],)
    return connects(worker), replace(ready(worker), handler=handler, routes=routes, modules=modules)


def remote(slots="-a"):
    return Story(pools={"far": slots}, settings={"far": ONE_FRAME})


def test_a_call_waits_until_a_remote_worker_has_told_its_functions():
    story = remote()
    assert story.at(1000.0, request(1, route="rotate"), request(2, route="crop")) == []
    told = story.at(1000.1, *comes_up_with("a", "m:Pictures", ("crop", "resize")))
    assert sorted(told) == ["1 <- 404 no_route", "2 -> a (attempt 1)"]


def test_the_refusal_of_a_namesake_names_the_fix():
    story = remote()
    story.at(1000.0, *comes_up_with("a", "images:process"))
    assert story.at(1000.1, request(1, route="process", module="videos")) == ["1 <- 404 no_route"]
    assert story.refusal().detail == (
        "the cluster's 'process' is not the one from 'videos': serve that function, or call the "
        "cluster's with function('process')"
    )


def test_an_endpoint_with_another_handler_gets_no_call_of_the_newest_ones_function():
    story = remote("-a -b")
    story.at(1000.0, *comes_up_with("a", "m:square"), *comes_up_with("b", "m:cube"))
    assert story.at(1000.1, request(1, route="cube"), request(2, route="cube")) == [
        "1 -> b (attempt 1)"
    ]
    assert story.at(1000.2, dies("a"), *comes_up_with("a#2", "m:cube")) == ["2 -> a#2 (attempt 1)"]


def told_of(name, *, as_route=False, **others):
    """Return the configuration that the launcher sends when a worker has loaded this function."""
    routes = (name, "math", "") if as_route else ()
    settings = PoolSettings(handler_name=name, function_names=(name,), routes=routes, **others)
    return Reconfigured(Limits(batch_max=8), ("math",), {"math": settings})


def replaces(worker, handler):
    return connects(worker, beside_older=True), comes_up_with(worker, handler)[1]


def about_to_cube(*, as_route=False):
    story = Story(pools={"math": "-a -b -c"})
    story.at(1000.0, told_of("square", as_route=as_route))
    for slot in "abc":
        story.at(1000.0, *comes_up_with(slot, "m:square"))
    story.at(1000.0, told_of("cube", as_route=as_route))
    return story


@pytest.mark.parametrize("as_route", [False, True])
def test_during_a_reload_the_new_name_waits_for_the_new_workers(as_route):
    story = about_to_cube(as_route=as_route)
    assert story.at(1000.1, request(1, route="cube"), request(2, route="cube")) == []
    assert "1 -> a#2 (attempt 1)" in story.at(1000.2, *replaces("a#2", "m:cube"))
    assert story.at(1000.3, request(3, route="square")) == ["3 <- 404 no_route"]
    assert "2 -> b#2 (attempt 1)" in story.at(1000.4, *replaces("b#2", "m:cube"))
    assert story.at(1000.5, request(4, route="math")) == ["4 -> c (attempt 1)"]


def test_a_call_of_the_new_name_does_not_fail_over_to_an_old_worker():
    story = about_to_cube()
    story.at(1000.1, *replaces("a#2", "m:cube"), request(1, route="cube"))
    assert story.at(1000.2, dies("a#2")) == []
    assert story.at(1000.3, *comes_up_with("a#3", "m:cube")) == ["1 -> a#3 (attempt 2)"]


def test_calls_of_the_new_name_that_arrive_together_find_the_new_worker():
    story = about_to_cube()
    story.at(1000.1, *replaces("a#2", "m:cube"))
    arrivals = RequestsArrived(tuple(request(number, route="cube") for number in range(1, 6)))
    assert story.at(1000.2, arrivals) == ["1 -> a#2 (attempt 1)"]


def test_a_session_key_prefers_only_workers_that_have_the_new_name():
    story = about_to_cube()
    story.at(1000.1, *replaces("a#2", "m:cube"))
    for number, key in enumerate("uvwxyz"):
        said = story.at(1000.2, request(number, route="cube", key=key), answer("a#2"))
        assert said == [f"{number} -> a#2 (attempt 1)", f"{number} <- 200 from a#2"]


def test_the_slot_of_a_stopped_old_worker_is_started_for_the_new_name():
    story = about_to_cube()
    story.at(1000.1, told_of("cube", range=WorkerRange(0)), *replaces("a#2", "m:cube"))
    story.at(1000.2, SlotSpare("b", "math", is_free=True), request(1, route="cube"))
    assert "start b" in story.at(1000.2, request(2, route="cube")) + story.at(1005.0)


def test_after_a_reload_back_the_old_name_avoids_the_worker_that_was_replaced():
    story = about_to_cube()
    story.at(1000.1, *replaces("a#2", "m:cube"), told_of("square"))
    said = story.at(1000.2, *(request(number, route="square") for number in (1, 2, 3)))
    assert said == ["1 -> b (attempt 1)", "2 -> c (attempt 1)"]


@pytest.mark.parametrize(
    ("header", "expected"), [(True, "1 -> a (attempt 1)"), (False, "1 <- 404 no_route")]
)
def test_a_foreign_worker_gets_any_name_only_if_it_can_read_it(header, expected):
    story = Story(pools={"far": "a"}, settings={"far": PoolSettings(header=header)})
    assert story.at(1000.0, request(1, route="crop")) == [expected]


def test_calls_that_arrive_together_each_go_to_their_own_function():
    settings = {name: PoolSettings(handler_name=name) for name in "fg"}
    story = Story(pools={"f": "a", "g": "b"}, settings=settings)
    story.at(1000.0, request(1, route="f"))
    arrivals = RequestsArrived(
        (request(2, route="f"), request(3, route="g"), request(4, route="h"))
    )
    assert story.at(1000.0, arrivals) == ["3 -> b (attempt 1)", "4 <- 404 no_route"]
