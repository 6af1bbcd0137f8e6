"""The page's actions on workers need a token, and are forwarded to the cluster."""

from collections.abc import Iterator

import pytest

from tests.support.fakes.fake_cluster import FakeCluster
from tests.support.fixtures.dashboard import TOKEN
from tests.support.web.dashboard import Dashboard

pytestmark = pytest.mark.needs("httptools", "starlette", "prometheus_client")


@pytest.fixture(scope="module")
def without_token(cluster: FakeCluster) -> Iterator[Dashboard]:
    with Dashboard(cluster.name) as dashboard:
        dashboard.wait_for_status()
        yield dashboard


@pytest.mark.parametrize("action", ["drain", "ready", "restart", "kill"])
def test_an_action_is_forwarded_with_the_dashboard_as_its_sender(
    cluster: FakeCluster, dashboard: Dashboard, action: str
) -> None:
    before = len(cluster.asked_for(action))
    answer = dashboard.act(action, {"worker": "slow-1"}, TOKEN)
    assert answer.status == 200
    assert answer.json["did"].startswith("slow-1 ")
    assert answer.json["changed"] in (True, False)
    asked = cluster.asked_for(action)[before:]
    assert asked == [{"op": action, "worker": "slow-1", "by": "dashboard"}]
    dashboard.act("ready", {"worker": "slow-1"}, TOKEN)


@pytest.mark.parametrize(("name", "shown"), [("nobody", "nobody"), ("\ud800", r"\ud800")])
def test_an_action_that_the_cluster_refuses_gets_a_409_with_the_error(
    dashboard: Dashboard, name: str, shown: str
) -> None:
    answer = dashboard.act("drain", {"worker": name}, TOKEN)
    assert answer.status == 409
    assert answer.json == {"error": f"there is no worker {shown}: see status"}


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"authorization": ""}, 401),
        ({"authorization": "Bearer"}, 401),
        ({"authorization": "Bearer wrong"}, 401),
        ({"authorization": f"Bearer {TOKEN[:-1]}"}, 401),
        ({"authorization": f"Basic {TOKEN}"}, 401),
        ({"origin": ""}, 403),
        ({"origin": "http://evil.example"}, 403),
        ({"sec_fetch_site": ""}, 403),
        ({"sec_fetch_site": "none"}, 403),
        ({"sec_fetch_site": "cross-site"}, 403),
        ({"host": "evil.example"}, 421),
        ({"content_type": "text/plain"}, 415),
        ({"content_type": ""}, 415),
    ],
    ids=str,
)
def test_an_unauthorized_action_is_refused_and_not_forwarded(
    cluster: FakeCluster, dashboard: Dashboard, headers: dict[str, str], status: int
) -> None:
    before = len(cluster.asked)
    assert dashboard.act("kill", {"worker": "slow-2"}, TOKEN, **headers).status == status
    assert [one for one in cluster.asked[before:] if one["op"] == "kill"] == []


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ("", 400),
        ("{", 400),
        ("[" * 4000, 400),
        ("[]", 400),
        ({}, 400),
        ({"worker": None}, 400),
        ({"worker": ""}, 400),
        ({"worker": ["slow-1"]}, 400),
        ({"worker": "x" * 300}, 400),
        ({"worker": "slow-1", "padding": "x" * 5000}, 413),
    ],
    ids=lambda body: str(body)[:30],
)
def test_an_action_with_an_invalid_body_is_refused(
    dashboard: Dashboard, body: object, status: int
) -> None:
    assert dashboard.act("drain", body, TOKEN).status == status


def test_without_a_configured_token_every_action_gets_a_404(
    cluster: FakeCluster, without_token: Dashboard
) -> None:
    for action in ("drain", "ready", "restart", "kill", "stop", "scale"):
        for token in ("", "None", TOKEN):
            assert without_token.act(action, {"worker": "slow-2"}, token).status == 404
    assert without_token.get("/status.json").status == 200


def test_an_unsupported_action_gets_a_404(cluster: FakeCluster, dashboard: Dashboard) -> None:
    for action in ("stop", "scale", "status", "events", ""):
        assert dashboard.act(action, {"worker": "slow-2"}, TOKEN).status == 404
