"""Statuses for the tests of ``top``'s screen."""

from balancer.cli.top.state_and_keystrokes import Message
from tests.support.fakes.fake_cluster import worker

WHY = "killed by SIGKILL 3.2 s ago, 3rd restart in 0.4 s"


def five_workers() -> list[Message]:
    return [
        worker("slow-1", "busy", request="7f3a-12", request_age_ms=1240.0, served=12_345),
        worker("slow-2", served=9_120, empty=41, timeout=7, died=3, garbled=2, p99_ms=14.0),
        worker("slow-3", "down", pid=None, why=WHY, last_death="killed by SIGKILL", restarts=3),
        worker("slow-4", "drained", why="drained by hand"),
        worker("slow-5", last_death="exit status 3", last_death_age_s=130.0),
    ]
