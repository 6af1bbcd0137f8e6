"""``background_timeout`` notices a hung job that Sentry, OpenTelemetry or both have wrapped.

OpenTelemetry's instrumentations pin an older SDK than the other tests use, so CI runs this file in
another virtual environment.
"""

import pytest

from balancer.worker.app.late_threads import LOOK_EVERY_S
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import wait_until
from tests.support.web.servers import cluster

pytestmark = [
    pytest.mark.real_programs,
    pytest.mark.parametrize("concurrency", ["1", "8"]),
    pytest.mark.parametrize(
        "libraries",
        ["sentry_sdk", "opentelemetry", "sentry_sdk opentelemetry", "opentelemetry sentry_sdk"],
    ),
]

APP = "tests.system.web_apps.monitored_app:app"
OPTIONS = (*LONG_TIMEOUTS, "--background-timeout", "1s", "--stop-grace", "1s")
TIME_TO_NOTICE_S = 1 + 3 * LOOK_EVERY_S


def site(libraries, concurrency):
    env = {"LIBRARIES": libraries}
    return cluster(APP, *OPTIONS, "--concurrency", concurrency, workers=1, env=env)


def assert_jobs_are_wrapped(server, libraries):
    """Fail unless each library has wrapped the job that the pool gets, in the order of their setup.
    Without the wrappers, the tests would pass for the wrong reason."""
    modules = server.get("/callers").json
    in_job = modules[modules.index("concurrent.futures.thread") :]
    wrappers = [name.partition(".")[0] for name in in_job if name.endswith(".threading")]
    assert wrappers == libraries.split()
    assert ("opentelemetry.instrumentation.asyncio" in in_job) == ("opentelemetry" in libraries)


@pytest.mark.parametrize("job", ["to_thread", "background_task"])
def test_a_hung_job_has_its_worker_recycled(job, libraries, concurrency):
    with site(libraries, concurrency) as server:
        assert_jobs_are_wrapped(server, libraries)
        first = server.get(f"/hang/{job}").json["pid"]
        assert "background_timeout (1s)" in server.cluster.wait_for_log("replaced after")
        assert "in wait_for_ever" in server.cluster.log()
        assert server.get("/").json["pid"] != first


@pytest.mark.short_limit
def test_short_jobs_keep_their_worker(libraries, concurrency):
    with site(libraries, concurrency) as server:
        assert_jobs_are_wrapped(server, libraries)
        first = server.get("/poll").json["pid"]
        wait_until(lambda: server.get("/").json["worked_s"] > TIME_TO_NOTICE_S, what="short jobs")
        assert "a thread still works" not in server.cluster.log()
        assert server.get("/").json["pid"] == first
