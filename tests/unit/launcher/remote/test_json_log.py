"""The JSON log of a worker that runs without a launcher."""

import json
from contextlib import closing
from types import SimpleNamespace

from balancer.launcher.remote.json_log import JsonLog
from tests.support.waiting import PATIENCE_S


def test_own_lines_and_the_workers_output_are_records_with_its_name(capfd, monkeypatch):
    monkeypatch.setattr("balancer.launcher.console.LAST_LINES_S", PATIENCE_S)
    with closing(JsonLog(SimpleNamespace(name="", handler="m:a"))) as log:
        log.write("cannot start:\nno GPU", "error")
        log.write_output("hello")
    records = map(json.loads, capfd.readouterr().err.splitlines())
    assert [(record["worker"], record["level"], record["text"]) for record in records] == [
        ("m:a", "error", "cannot start:\nno GPU"),
        ("m:a", "info", "| hello"),
    ]
