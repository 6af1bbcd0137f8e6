"""The parts of a form fill a function's parameters, or the fields of its model, by name."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import httpx
import pytest

from tests.support.cluster import LaunchedCluster
from tests.support.ports import free_port
from tests.support.processes import PROJECT, python_path
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.gateway import Gateway, gateway

MODULE = "tests.system.http.form_handlers"
FORM = "multipart/form-data"
PNG = b"\x89PNG\r\n"
FILE = ("a.png", PNG)


@pytest.fixture(scope="module")
def api():
    with gateway(f"{MODULE}:Forms", "-w", "1", workers=1) as running:
        yield running


def post(api, path, parts, **options):
    """Send pairs of a name and a text or a file."""
    files = [(name, (None, one) if isinstance(one, str) else one) for name, one in parts]
    url = f"http://{api.host}/{path}"
    return httpx.post(url, files=files, trust_env=False, timeout=PATIENCE_S, **options)


@pytest.mark.parametrize(
    ("path", "parts", "got"),
    [
        ("resize", [("width", "10"), ("picture", FILE)], (PNG, 10)),
        ("unvalidated", [("pictures", FILE), ("width", "10")], ([PNG], 10)),
        (
            "unvalidated",
            [("pictures", FILE), ("width", "1"), ("pictures", "a")],
            ([PNG, b"a"], 1),
        ),
        ("optional", [("any name", FILE)], (PNG, None, 5, None, "none")),
        (
            "optional",
            [("picture", FILE), ("mask", ""), ("width", ""), ("day", ""), ("note", "")],
            (PNG, None, 5, None, ""),
        ),
        ("page", [("pdf", FILE)], (PNG, [], None)),
        ("page", [("pdf", FILE), ("pageNumbers", "3")], (PNG, [3], None)),
        ("whole", [("a", FILE), ("b", "é"), ("b", "猫")], {"a": PNG, "b": ["é", "猫"]}),
        ("scale", [("image", FILE), ("width", "5")], (PNG, 5, None)),
        ("scale", [("file", FILE)], (PNG, 3, None)),
        ("scale?width=7", [("file", FILE)], (PNG, 7, None)),
        ("whole", [("a", FILE)], PNG),
        ("one_file", [("a", FILE)], PNG),
    ],
)
def test_the_parts_arrive_as_the_function_declares_them(api, path, parts, got):
    assert post(api, path, parts).json() == repr(got)


@pytest.mark.parametrize("crop", ['{"left": 1}', ("blob", b'{"left": 1}', "application/json")])
def test_a_model_within_a_form_is_json(api, crop):
    assert post(api, "page", [("pdf", FILE), ("crop", crop)]).json().endswith("Crop(left=1))")


@pytest.mark.parametrize(
    ("path", "parts", "text"),
    [
        ("resize", [("picture", FILE), ("width", "wide")], "width: Input should be a valid int"),
        ("resize", [("picture", FILE), ("height", "1")], "there is no parameter 'height'"),
        ("resize", [("picture", FILE)], "no argument for 'width'"),
        ("resize", [("picture", FILE), ("picture", FILE), ("width", "1")], "picture: Input"),
        ("optional", [("mask", FILE)], "no argument for 'picture'"),
        ("page", [("pdf", FILE), ("crop", "left")], "the field 'crop' is not valid JSON"),
        ("one_file", [("picture", FILE), ("width", "1")], "there is no parameter 'width'"),
        ("one_file", [("picture", "a.png")], "the form has no file"),
    ],
)
def test_a_wrong_form_gets_a_400_that_names_the_problem(api, path, parts, text):
    answer = post(api, path, parts)
    assert answer.status_code == 400
    assert text in answer.json()["error"]


def test_large_files_arrive_whole(api):
    parts = [("first", ("a", PNG * 1_000_000)), ("second", ("b", b"\r\n--" * 500_000))]
    assert post(api, "sizes", parts).json() == [6_000_000, 2_000_000]


def test_the_openapi_document_describes_the_form(api):
    paths = api.get("/openapi.json").json["paths"]
    assert "base64" not in json.dumps(paths)
    takes = {path: one["post"]["requestBody"]["content"] for path, one in paths.items()}
    assert [*takes["/resize"]] == [*takes["/page"]] == [FORM]
    assert [*takes["/whole"]] == ["application/json"]
    assert [*takes["/scale"]] == [FORM]
    assert [*takes["/scale"][FORM]["schema"]["properties"]] == ["image", "width", "mask"]
    file = {"type": "string", "format": "binary"}
    optional = takes["/optional"][FORM]["schema"]
    assert (optional["properties"]["mask"], optional["required"]) == (file, ["picture"])
    assert takes["/unvalidated"][FORM]["schema"]["properties"]["pictures"]["items"] == file
    assert takes["/page"][FORM]["encoding"] == {"pageNumbers": {"style": "form", "explode": True}}


def test_the_command_of_the_overview_sends_a_form(api, tmp_path):
    (tmp_path / "FILE").write_bytes(PNG)
    command = f"curl -F picture=@FILE -F width=1 http://{api.host}/resize"
    assert command in api.get("/").text.splitlines()
    words = [*command.split(), "--noproxy", "*"]
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, timeout=PATIENCE_S)
    assert json.loads(done.stdout) == repr((PNG, 1))


def test_a_form_waits_for_the_first_worker_like_any_request(tmp_path):
    port, parts = free_port(), [("pictures", FILE), ("width", "1")]
    arguments = (f"{MODULE}:Late", "-w", "1", "--http", f"127.0.0.1:{port}")
    cluster = LaunchedCluster(*arguments, cwd=tmp_path, env={"PYTHONPATH": python_path(PROJECT)})
    cluster.start()
    with ThreadPoolExecutor() as threads, closing(cluster):
        api = Gateway(cluster, port)
        wait_until(lambda: listens(api))
        early = threads.submit(post, api, "", parts)
        hasty = post(api, "", parts, headers={"X-Timeout": "100ms"})
        (tmp_path / "release").touch()
        assert (hasty.status_code, hasty.json()["may_have_run"]) == (504, False)
        assert early.result().json() == repr([PNG])


def listens(api):
    try:
        return api.get("/healthz").status == 200
    except ConnectionError:
        return False
