"""``@task(validate=True)``, and the schemas of pydantic's models in ``/openapi.json``."""

import json
import re
import subprocess
import sys
from datetime import date

import pytest
from pydantic import BaseModel

from balancer import Cluster
from balancer.errors import BadRequest, HandlerError
from balancer.web.gateway.api.openapi import Description, Operation
from balancer.web.gateway.documentation import as_text
from balancer.worker.contract.descriptions import describe_handler
from balancer.worker.contract.pydantic_schemas import pydantic_schema
from balancer.worker.handler import load
from balancer.worker.loading.handler_import import UnknownHandler
from tests.support.handlers.validated import Batches, Query, Tree
from tests.support.processes import PROJECT
from tests.unit.worker.contract.annotated import taking

MODULE = "tests.support.handlers.validated"


@pytest.fixture(
    scope="module",
    params=[{"workers": 1}, {"workers": 1, "concurrency": 2}, {"workers": 0}],
    ids=str,
)
def shapes(request):
    with Cluster(f"{MODULE}:Shapes", **request.param) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("route", "request_", "result"),
    [
        ("several", [{"x": "1.5"}, "2"], [3.0, None]),
        ("several", {"point": {"x": 1}, "times": 3, "note": "7"}, [3.0, "7"]),
        ("optional", None, 5),
        ("optional", {"size": "9"}, 9),
        ("chunks", "2", [0, 1]),
        ("async_chunks", "2", [0, 1]),
        ("decorated", "2024-05-17", 2024),
        ("decorated", date(2024, 5, 17), 2024),
    ],
)
def test_the_arguments_are_converted(shapes, route, request_, result):
    assert shapes.call(request_, route=route) == result


@pytest.mark.parametrize(
    ("route", "request_", "text"),
    [
        ("several", [{}, 0], "^point.x: Field required; times: .* equal to 1; point takes Point, "),
        ("several", {"point": {"x": 1}, "times": "x"}, "^times: .* valid integer"),
        ("optional", [10], "^size: "),
        ("chunks", "x", "^count: "),
        ("async_chunks", 1.5, "^count: "),
        ("decorated", "May", "^day: "),
    ],
)
def test_a_wrong_request_gets_a_400_that_names_the_field(shapes, route, request_, text):
    with pytest.raises(BadRequest, match=text):
        shapes.call(request_, route=route)
    with pytest.raises(BadRequest, match=text):
        list(shapes.stream(request_, route=route))


def test_a_validation_error_of_the_handler_itself_stays_its_error(shapes):
    with pytest.raises(HandlerError, match="ValidationError"):
        shapes.call.faulty(1)


def test_only_the_first_wrong_item_of_a_list_is_named():
    with Cluster(f"{MODULE}:Models", workers=0) as cluster:
        error = cluster.send({"name": "a", "children": [{}] * 500}, route="tree").error
    assert error == (
        "request.children.0.name: Field required; request takes Tree, and got a map of 2 keys"
    )


@pytest.mark.slow
def test_each_request_of_a_batch_is_validated_by_itself():
    requests = [{"name": " a "}, {"name": ""}, {"name": "crash"}, {"name": "b"}]
    with Cluster(Batches, workers=1, batch_max=4, batch_wait="20s") as cluster:
        futures = [cluster.submit(one) for one in requests]
        ends = [future.exception() or future.result() for future in futures]
    assert (ends[0], ends[3]) == (["a", 2], ["b", 2])
    assert (type(ends[1]), type(ends[2])) == (BadRequest, HandlerError)


@pytest.mark.parametrize(
    ("name", "fix"),
    [("bare", "annotate one"), ("undefined", "Missing.*top level"), ("UntypedBatch", r"list\[")],
)
def test_annotations_that_cannot_be_used_stop_the_start(name, fix):
    with pytest.raises(UnknownHandler, match=fix):
        load(f"{MODULE}:{name}")


def test_a_partial_of_a_task_is_validated():
    assert load(f"{MODULE}:doubled").call({"x": "1.5"}) == 3.0


def test_the_start_names_a_task_that_no_request_reaches(capsys):
    load(f"{MODULE}:Module")
    assert "Module.forward serves no route: move its @task" in capsys.readouterr().err


def run_python(program):
    command = [sys.executable, "-c", program]
    return subprocess.run(command, cwd=PROJECT, capture_output=True, text=True)


@pytest.mark.slow
def test_a_handler_without_the_option_gets_its_request_itself_and_imports_no_pydantic():
    done = run_python(
        "import sys, dataclasses, balancer.worker.__main__ as worker, workers.demo as demo\n"
        "from balancer.worker.contract.descriptions import describe_handler\n"
        "print(worker.load('workers.demo:echo').call(demo) is demo)\n"
        "describe_handler('workers.demo:echo')\n"
        "print('pydantic' in sys.modules)"
    )
    assert done.stdout.split() == ["True", "False"], done.stderr


def test_the_error_without_pydantic_says_how_to_install_it():
    done = run_python(
        "import sys; sys.modules['pydantic'] = None\n"
        "from balancer import task\n"
        "from balancer.worker.handler import load\n"
        "@task(validate=True)\n"
        "def double(number: int): return 2 * number\n"
        "load('__main__:double')"
    )
    assert "needs the extra 'validate': " in done.stderr
    assert re.search("install .*'pydantic>=", done.stderr)


def described(name):
    load(f"{MODULE}:{name}")
    return json.loads(describe_handler(f"{MODULE}:{name}"))


def test_the_schema_of_a_model_is_pydantics_own_without_references():
    own = Query.model_json_schema()
    language = own.pop("$defs")["Language"] | {"default": "english"}
    own["properties"]["language"] = language
    assert described("Models")["query"]["request"] == own
    assert described("unconverted")[""]["request"]["anyOf"][0]["items"] == own
    assert "$defs" not in json.dumps(described("Models"), allow_nan=False)


def test_the_schema_has_the_bounds_of_parameters_and_the_field_names_of_an_answer():
    shapes = described("Shapes")
    assert shapes["several"]["request"]["properties"]["times"]["minimum"] == 1
    assert "top_k" in shapes["answer"]["answer"]["properties"]
    assert described("Batches")[""]["request"]["title"] == Tree.__name__


@pytest.mark.parametrize(
    ("annotation", "expected"),
    [
        ("Mode", {"enum": ["keep"], "type": "string"}),
        ("date", {"type": "string", "format": "date"}),
        ("Path", {"type": "string", "format": "path"}),
        ("set[int]", {"type": "array", "items": {"type": "integer"}, "uniqueItems": True}),
        ("tuple[int, str]", {"prefixItems": [{"type": "integer"}, {"type": "string"}]}),
        ("Point", {"type": "object", "required": ["x"]}),
        ("Dated", {"type": "object", "required": ["day"]}),
        ("Loose", {"type": "object", "required": ["day", "frame"]}),
        ("Iterable[Id]", {"type": "array", "items": {"type": "integer"}}),
    ],
)
def test_the_schema_of_a_request_shows_what_is_converted(annotation, expected):
    sole, among_others = (taking(f"a: {annotation}{more}").description for more in ("", ", b"))
    assert sole["request"] == among_others["request"]["properties"]["a"]
    assert sole["request"].items() >= expected.items()


def test_the_overview_has_an_example_for_each_model():
    operations = [Operation("/", "", Description(**one)) for one in described("Models").values()]
    assert """-d '{"text": "text"}'""" in as_text("http://localhost", operations, False)


def test_the_schema_shows_no_default_that_may_be_a_password():
    class Settings(BaseModel):
        default: str = "secret"
        headers: dict[str, str] = {"token": "secret"}
        count: int = 3
        data: bytes

    fields = pydantic_schema(Settings, is_answer=False)["properties"]
    assert [one.get("default") for one in fields.values()] == [None, None, 3, None]


def test_a_model_that_decodes_base64_itself_says_so():
    class Page(BaseModel, val_json_bytes="base64"):
        pdf: bytes

    assert pydantic_schema(Page, is_answer=False)["properties"]["pdf"]["format"] == "base64url"


@pytest.mark.parametrize("setting", ["utf8", "base64"])
def test_bytes_are_base64_only_in_an_answer(setting):
    class Page(BaseModel, ser_json_bytes=setting):
        pdf: bytes

    taken, given = (pydantic_schema(Page, is_answer=one)["properties"] for one in (False, True))
    assert taken["pdf"] == {"type": "string", "format": "binary", "title": "Pdf"}
    assert given["pdf"] == {"type": "string", "contentEncoding": "base64", "title": "Pdf"}
