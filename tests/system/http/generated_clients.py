"""Clients that two real generators make from ``/openapi.json`` call a cluster.

No tier collects this file. It needs Java, and ``openapi-generator-cli`` and
``openapi-python-client`` on the PATH. The clients import attrs and python-dateutil.
"""

import subprocess
from importlib import import_module
from io import BytesIO

import pytest

from tests.support.web.gateway import gateway

pytestmark = pytest.mark.real_programs

PNG = b"\x89PNG\r\n"
TRIP = {"start": {"x": 1}, "end": {"x": 4}}


@pytest.fixture(scope="module")
def api():
    with gateway("tests.support.handlers.generated_handlers:Api", "-w", "1", workers=1) as running:
        yield running


@pytest.fixture
def generate(api, tmp_path, monkeypatch):
    def run(command):
        (tmp_path / "api.json").write_bytes(api.get("/openapi.json").body)
        subprocess.run(command.split(), cwd=tmp_path, check=True)
        monkeypatch.syspath_prepend(tmp_path)

    return run


def test_openapi_generator(api, generate):
    generate("openapi-generator-cli generate -i api.json -g python")
    package = import_module("openapi_client")
    client = package.ApiApi(package.ApiClient(package.Configuration(f"http://{api.host}")))
    file = ("a.png", PNG)
    assert client.size(PNG) == [6, 0x89]
    assert client.reverse(PNG) == PNG[::-1]
    assert client.album([file, file], [1, 2], public=False) == [[6, 6], [1, 2], False]
    assert client.album([file], [1]) == [[6], [1], True]
    assert client.embed("a", image=file) == ["a", 6]
    assert client.embed("a") == ["a", None]
    assert client.crop(file, {"x": 1}, [2, 3]) == [6, 1, [2, 3]]
    assert client.distance(TRIP) == 3
    assert client.mirror({"x": 1, "title": "a"}).to_dict() == {"x": -1, "title": "a"}
    assert client.swap([1, "a"]) == ["a", 1]
    assert client.total({"numbers": [1, 2], "start": 4}) == 7
    assert client.shout(["a"]) == ["A"]
    assert client.pad({"text": "a", "side": "left"}) == " a"
    assert client.sizes([file]) == [6]
    assert client.sizes([file, file]) == [6, 6]
    assert client.draw("PNG") == PNG[:4]
    assert client.upto(2) == [0, 1]
    assert client.echo({"a": [1]}) == {"a": [1]}


def test_openapi_python_client(api, generate):
    generate("openapi-python-client generate --path api.json --meta none --output-path made")
    models = import_module("made.models")

    def file():
        return import_module("made.types").File(BytesIO(PNG), "a.png")

    def call(name, body, function="sync"):
        url, options = f"http://{api.host}", {"trust_env": False}
        with import_module("made").Client(url, httpx_args=options) as client:
            module = import_module(f"made.api.api.{name}")
            return getattr(module, function)(client=client, body=body)

    assert call("size", file()) == [6, 0x89]
    assert call("reverse", file()).payload.read() == PNG[::-1]
    assert call("album", models.AlbumBody([file(), file()], [1], False)) == [[6, 6], [1], False]
    assert call("album", models.AlbumBody([file()], [1, 2])) == [[6], [1, 2], True]
    assert call("embed", models.EmbedBody("a", file())) == ["a", 6]
    assert call("embed", models.EmbedBody("a")) == ["a", None]
    assert call("crop", models.CropBody(file(), models.CropBodyCorner(1), [2, 3])) == [6, 1, [2, 3]]
    assert call("distance", models.DistanceBody.from_dict(TRIP)) == 3
    assert call("mirror", models.MirrorBody(1, "a")).to_dict() == {"x": -1, "title": "a"}
    assert call("swap", [1, "a"]) == ["a", 1]
    assert call("total", models.TotalBody([1, 2], 4)) == 7
    assert call("shout", ["a"]) == ["A"]
    assert call("pad", models.PadBody.from_dict({"text": "a", "side": "left"})) == " a"
    assert call("sizes", models.SizesBody([file()])) == [6]
    assert call("draw", "PNG", "sync_detailed").content == PNG[:4]
    assert call("upto", 2) == [0, 1]
    assert call("echo", {"a": [1]}) == {"a": [1]}
