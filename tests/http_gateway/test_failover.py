"""HTTP requests are answered although their worker is killed."""

from tests.http_gateway.running import API, LONG_TIMEOUTS, gateway
from tests.support.load import Load
from tests.support.waiting import wait_until

REQUESTS = 16


def test_no_request_is_lost_when_a_worker_is_killed(tmp_path):
    paths = [str(tmp_path / f"held-{number}") for number in range(REQUESTS)]
    with (
        gateway(API, "-w", "2", *LONG_TIMEOUTS) as api,
        Load(lambda n: api.post("/hold", paths[n]), at_once=REQUESTS, count=REQUESTS) as load,
    ):
        wait_until(lambda: len([*tmp_path.glob("held-*")]) == 2, what="two busy workers")
        api.cluster.kill("Api-1")
        (tmp_path / "release").touch()
        load.wait()
    assert load.endings == {"200": REQUESTS}
    assert {result.number: result.reply.json for result in load.results} == dict(enumerate(paths))
    tried = [reply.headers["x-tried"] for reply in load.replies if "x-tried" in reply.headers]
    assert tried == ["Api-1 died"]
