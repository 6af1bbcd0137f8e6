"""What a new configuration may change while the cluster runs."""

from dataclasses import replace

import pytest

from balancer.config.cluster import Config
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.loading import from_options
from balancer.config.pools import PoolConfig
from balancer.launcher.reload.config_reload import refuse_what_cannot_change
from balancer.protocol.default_limits import Limits

OLD = Config(
    pools=(PoolConfig(name="a", handler="m:a", workers=2), PoolConfig(name="s", handler=None))
)


@pytest.mark.parametrize(
    "new",
    [
        OLD,
        Config(),
        replace(OLD, pools=OLD.pools[::-1]),
        replace(OLD, pools=(PoolConfig(name="a", handler="m:b", workers=9),)),
        replace(OLD, limits=Limits(deadline_s=1.0, client_limit=1), restart=False, max_requests=5),
    ],
)
def test_pools_and_limits_may_change(new: Config) -> None:
    refuse_what_cannot_change(OLD, new)


@pytest.mark.parametrize(
    ("new", "complaint"),
    [
        (replace(OLD, name="b"), "'name' cannot change while the cluster runs (from default to b)"),
        (replace(OLD, bind="ipc:///x"), "'bind' cannot change while the cluster runs"),
        (replace(OLD, limits=Limits(max_body_bytes=1)), "'max_body' cannot change"),
        (replace(OLD, limits=Limits(client_limit=1025)), "client_limit can be lowered but not"),
        (replace(OLD, log_format="json"), "'log_format' cannot change"),
        (replace(OLD, dashboard="127.0.0.1:80"), "'dashboard' cannot change"),
        (replace(OLD, dashboard_admin=True), "'dashboard_admin' cannot change"),
        (replace(OLD, app="m:a"), "'app' cannot change"),
        (replace(OLD, retry_post=True), "'retry_post' cannot change"),
        (replace(OLD, http="127.0.0.1:80"), "'http' cannot change"),
        (
            replace(OLD, pools=(PoolConfig(name="s", handler="m:a"),)),
            "pool 's' cannot gain or lose its handler",
        ),
        (
            replace(OLD, pools=(PoolConfig(name="a", handler=None),)),
            "pool 'a' cannot gain or lose its handler",
        ),
    ],
)
def test_an_option_that_cannot_be_reloaded_is_refused_with_the_fix(
    new: Config, complaint: str
) -> None:
    with pytest.raises(ConfigError) as raised:
        refuse_what_cannot_change(OLD, new)
    assert complaint in str(raised.value)
    assert "and start it again" in str(raised.value) or "another name" in str(raised.value)


def files(handler: str, *routes: str) -> Config:
    return Config(pools=(PoolConfig(name="files", handler=handler, routes=routes),))


@pytest.mark.parametrize(
    ("before", "after"), [(["a"], ["b"]), (["a"], ["a", "b"]), (["a"], []), ([], ["a"])]
)
def test_a_pool_may_get_a_new_handler_or_new_routes_but_not_both(
    before: list[str], after: list[str]
) -> None:
    old = files("m:old", *before)
    refuse_what_cannot_change(old, files("m:old", *after))
    refuse_what_cannot_change(old, files("m:new", *before))
    with pytest.raises(ConfigError, match=r"new handler and new routes.* another name"):
        refuse_what_cannot_change(old, files("m:new", *after))


def test_a_pool_with_a_new_handler_may_lose_a_route() -> None:
    refuse_what_cannot_change(files("m:old", "a", "b"), files("m:new", "a"))


def test_the_demo_replaces_only_itself() -> None:
    demo = from_options([], {})
    refuse_what_cannot_change(demo, demo)
    with pytest.raises(ConfigError, match="names no handler and no pool"):
        refuse_what_cannot_change(OLD, demo)
