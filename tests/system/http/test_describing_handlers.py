"""What GET tells of the handlers, as their workers describe them."""

import re
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

import pytest

from balancer.protocol.bodies.http_call import BINARY
from tests.support.waiting import wait_until
from tests.support.web.browser import chromium
from tests.support.web.gateway import Gateway, gateway

ROUTES = """
[[pool]]
handler = "tests.support.handlers.http_handlers:Api"
workers = 1

[[pool]]
handler = "tests.support.handlers.http_handlers:echo_later"
workers = 1
routes = ["a <b>'/*"]
"""


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Gateway]:
    file = tmp_path_factory.mktemp("http") / "routes.toml"
    file.write_text(ROUTES)
    with gateway("--config", str(file)) as running:
        yield running


def test_a_browser_gets_an_escaped_html_page(api: Gateway) -> None:
    for path in ("/", "/docs"):
        page = api.get(path, Accept="text/html,*/*")
        assert page.headers["content-type"] == "text/html; charset=utf-8"
        text = page.body.decode()
        assert "<h2>/echo</h2>" in text
        assert "Return the &lt;request&gt;." in text
        assert "/a &lt;b&gt;&#x27;/*" in text
        assert "<request>" not in text
        assert "<b>" not in text
        links = re.findall(r"href=([^>]+)>", text)
        below_prefix = [urljoin(f"/api{path}", link) for link in links]
        assert below_prefix == ["/api/docs.css", "/api/openapi.json"]
    assert "script-src 'self'" in page.headers["content-security-policy"]
    assert api.get("/docs.css").headers["content-type"] == "text/css; charset=utf-8"


def test_a_terminal_gets_curl_commands(api: Gateway) -> None:
    lines = api.get("/").body.decode().splitlines()
    place = lines.index(f"curl -d 'YOUR_JSON' http://{api.host}/echo")
    assert lines[place + 1] == "    Return the <request>."
    assert f"""curl -d '["text"]' http://{api.host}/thumbnails""" in lines
    place = lines.index(f"""curl -d '{{"text": "text", "times": 1}}' http://{api.host}/repeat""")
    assert lines[place + 1] == "    Parameters, by name or in a list: text, times, gap (optional)."
    assert f"curl -d 'YOUR_JSON' http://{api.host}/a%20%3Cb%3E%27/*" in lines


def test_the_openapi_document_describes_paths_schemas_and_headers(api: Gateway) -> None:
    document = api.get("/openapi.json").json
    assert document["openapi"] == "3.1.0"
    assert document["info"]["title"] == api.cluster.name
    assert {"/echo", "/thumbnails", "/a <b>'/{text}"} < set(document["paths"])
    thumbnails = document["paths"]["/thumbnails"]["post"]
    assert schema(thumbnails["requestBody"]) == {"type": "array", "items": {"type": "string"}}
    assert schema(thumbnails["responses"]["200"]) == {"type": "object", "additionalProperties": {}}
    assert [*thumbnails["responses"]["200"]["content"]] == ["application/json"]
    chunks = document["paths"]["/chunks"]["post"]["responses"]["200"]["content"]
    assert [*chunks] == ["application/json", "text/event-stream", "application/x-ndjson"]
    headers = {one["name"] for one in thumbnails["parameters"]}
    assert {"X-Timeout", "Idempotency-Key"} < headers
    wildcard = document["paths"]["/a <b>'/{text}"]["post"]["parameters"][0]
    assert (wildcard["name"], wildcard["in"], wildcard["required"]) == ("text", "path", True)


def test_bytes_are_described_as_they_travel(api):
    paths = api.get("/openapi.json").json["paths"]
    takes = paths["/type_of"]["post"]["requestBody"]
    assert [*takes["content"]] == [BINARY]
    assert [*paths["/picture"]["post"]["responses"]["200"]["content"]] == [BINARY]
    page = api.get("/", Accept="text/html;q=0").text
    assert f"curl -F file=@FILE http://{api.host}/type_of" in page.splitlines()


def schema(part: Any) -> Any:
    return part["content"]["application/json"]["schema"]


def test_a_path_that_matches_a_wildcard_route_is_served(api: Gateway) -> None:
    assert api.post("/a%20%3Cb%3E%27/x/y", 7).json == 7


IMPLEMENTATION = """
import dataclasses, os, typing
open(f"imported-by-{os.getpid()}", "w").close()

@dataclasses.dataclass
class Size:
    width: int
    height: typing.Optional[int] = None

def area(request: Size) -> int:
    "DOCSTRING"
    return 1
"""


def test_a_re_exported_handler_is_described_by_its_running_code(tmp_path: Path) -> None:
    (tmp_path / "shapes.py").write_text("from implementation import area")
    source = tmp_path / "implementation.py"
    source.write_text(IMPLEMENTATION.replace("DOCSTRING", "Old."))
    with gateway("shapes:area", "-w", "1", workers=1, cwd=tmp_path) as running:
        command = f"""curl -d '{{"width": 1}}' http://{running.host}/"""
        wait_until(lambda: f"{command}\n    Old." in running.get("/").body.decode())
        source.write_text(IMPLEMENTATION.replace("DOCSTRING", "The new one."))
        running.cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: b"The new one." in running.get("/").body)
        importers = {int(file.name.split("-")[2]) for file in tmp_path.glob("imported-by-*")}
        assert importers
        assert importers.isdisjoint({running.pid(), running.cluster.launcher.pid})


def test_the_page_has_the_colours_that_the_browser_prefers(api: Gateway, tmp_path: Path) -> None:
    # The browser paints the page in the colour "Canvas" of the root element.
    script = """const root = document.documentElement;
        root.style.backgroundColor = "Canvas";
        return [getComputedStyle(root).backgroundColor, getComputedStyle(document.body).color];"""
    with chromium(tmp_path) as page:
        for scheme in ("light", "dark"):
            features = [{"name": "prefers-color-scheme", "value": scheme}]
            page.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": features})
            page.open(f"http://{api.host}/")
            is_dark = [int(re.findall(r"\d+", colour)[0]) < 128 for colour in page.run(script)]
            assert is_dark == [scheme == "dark", scheme == "light"]
