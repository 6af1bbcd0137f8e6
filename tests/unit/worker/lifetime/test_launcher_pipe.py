"""What a worker reports to the process that started it."""

import json
import os

from balancer.worker.lifetime.launcher_pipe import LauncherPipe


def test_each_report_is_a_line_of_json():
    reading, writing = os.pipe()
    with open(reading) as lines:
        with open(writing, "wb"):
            pipe = LauncherPipe(writing)
            pipe.report("ready", "for people", endpoint="ipc://worker")
            pipe.request_recycling("served 3 requests")
            pipe.report_boot_error(OSError("no model"))
        ready, recycling, failure = map(json.loads, lines)
    assert ready == {"event": "ready", "endpoint": "ipc://worker"}
    assert recycling == {"event": "worn", "why": "served 3 requests"}
    assert (failure["event"], failure["error"]) == ("boot_error", "OSError: no model")


def test_a_worker_without_a_launcher_prints_the_text(capsys):
    LauncherPipe(None).report_sigterm()
    assert capsys.readouterr().err.endswith("asks for its replacement: it got SIGTERM\n")
