"""Requests with the right token, a wrong one, an old one and none."""

import http.client
import json
import os
import shutil
import subprocess
from base64 import b64encode

import pytest

from tests.support.fixtures.secured_cluster import TOKEN, write_files
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.dashboard import Dashboard

SECOND = "the-second-token-of-the-tests"


def test_the_token_is_a_bearer_token_or_a_password_for_any_host_name(cluster):
    assert cluster.ask("http", body="7", host="jobs.example").text.strip() == "7"
    basic = f"Basic {b64encode(f'ann:{TOKEN}'.encode()).decode()}"
    assert "failover_up" in cluster.ask("dashboard", "/metrics", None, authorization=basic).text
    foreign = cluster.ask("http", origin="https://other.example")
    assert (foreign.status, foreign.will_close) == (403, True)
    assert "https://127.0.0.1" in cluster.ask("http").text


@pytest.mark.parametrize("server", ["http", "dashboard"])
def test_a_refused_token_is_named_and_logged_once(cluster, server):
    (cluster.folder / "token").write_text(f"{TOKEN}\r\n{SECOND}\r\n")
    assert [cluster.ask(server, token=token).status for token in (SECOND, TOKEN)] == [200, 200]
    (cluster.folder / "token").write_text(TOKEN)
    tokens = {"missing": None, "wrong": TOKEN[:-1], "old": SECOND}
    for kind, token in tokens.items():
        for _ in range(3):
            response = cluster.ask(server, token=token)
            assert (response.status, response.will_close) == (401, True)
            assert f"the token is {kind}" in response.text

    def counts():
        lines = "".join(line for line in cluster.log().splitlines() if f" {server}" in line)
        return [lines.count(f"127.0.0.1 was refused: the token is {kind}") for kind in tokens]

    wait_until(lambda: all(counts()))
    assert counts() == [1, 1, 1]


@pytest.mark.parametrize("header", ["Bearer", "Bearer é", "Basic é", "Basic a", TOKEN])
def test_a_malformed_header_is_refused(cluster, header):
    assert cluster.ask("http", token=None, body="7", authorization=header).status == 401


def test_a_client_that_still_sends_its_body_sees_the_refusal(tmp_path):
    token_file = write_files(tmp_path)["token"]
    with Dashboard("nobody", token_file=token_file) as dashboard:
        assert dashboard.post("/", bytes(10_000_000)).status == 401


@pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
def test_the_command_in_the_overview_sends_the_token(cluster):
    command = cluster.ask("http").text.splitlines()[0].replace("YOUR_JSON", "1")
    assert TOKEN not in command
    headers = subprocess.check_output(
        ["sh", "-c", f"{command} --silent --include --cacert tls_cert"],
        cwd=cluster.folder,
        env={"PATH": os.environ["PATH"], "TOKEN": TOKEN},
        timeout=PATIENCE_S,
    )
    assert b"x-attempts" in headers.lower()


def test_the_page_and_the_openapi_document_describe_the_token(cluster):
    assert "<code>Authorization</code>" in cluster.ask("http", accept="text/html").text
    document = json.loads(cluster.ask("http", "/openapi.json").text)
    [[name]] = document["security"]
    assert document["components"]["securitySchemes"][name] == {"type": "http", "scheme": "bearer"}
    assert "401" in document["paths"]["/"]["post"]["responses"]


def test_only_the_probes_need_no_token(cluster):
    for path in ("/healthz", "/readyz"):
        wait_until(lambda path=path: cluster.ask("dashboard", path, None).status == 200)
        assert cluster.ask("http", path, None, "7").status == 401
    for path in ("/metrics", "/status.json", "/stream", "/healthz/../metrics"):
        assert cluster.ask("dashboard", path, None).status == 401


def test_an_empty_file_changes_no_token(cluster):
    (cluster.folder / "token").write_text("")
    assert [cluster.ask("http", token=token).status for token in ("a", TOKEN)] == [401, 200]
    cluster.wait_for_log("the previous tokens stay valid")


def test_the_events_of_the_page_end_with_their_token(cluster):
    (cluster.folder / "token").write_text(SECOND)
    with cluster.connect("dashboard") as connection:
        connection.request("GET", "/stream", headers={"authorization": f"Bearer {SECOND}"})
        response = connection.getresponse()
        assert response.status == 200
        (cluster.folder / "token").write_text(TOKEN)
        with pytest.raises(http.client.IncompleteRead):
            wait_until(lambda: not response.read1())
