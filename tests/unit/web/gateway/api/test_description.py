"""No description from a remote worker makes the gateway's documents fail."""

import json
from random import Random
from types import SimpleNamespace

import pytest

from balancer.web.gateway.api.description import Description, description_of
from balancer.web.gateway.api.openapi import openapi
from balancer.web.gateway.cluster_paths import ReportedPool
from balancer.web.gateway.documentation import as_html, as_text, operations
from balancer.worker.contract.descriptions import describe_handler
from tests.support.handlers import generated_handlers

DESCRIPTIONS = describe_handler(f"{generated_handlers.__name__}:Api")
ODD_VALUES = [None, True, 7, "", "x", [], [7], ["x"], [[]], {}, {"x": 7}, {"x": {}}]


def pool(local="", remote=""):
    return ReportedPool("pool", local, [], True, remote)


def documented(remote):
    """Write all documents for a remote and a local function. Return the first's description."""
    pools = {"/far": [pool(remote=remote)], "/near": [pool('{"": {"text": "Near."}}')]}
    found = [*operations(SimpleNamespace(all=lambda: pools))]
    document = json.dumps(openapi("cluster", found, True), allow_nan=False, ensure_ascii=False)
    for page in document, as_html("cluster", "URL", found, True), as_text("URL", found, True):
        assert b"/far" in page.encode()
        assert b"Near." in page.encode()
    return found[0].handler


def test_a_real_description_is_kept_except_for_its_media_type():
    expected = Description(**json.loads(DESCRIPTIONS)["draw"])
    assert expected.media_type
    assert description_of([pool(remote=DESCRIPTIONS)], "/draw") == expected._replace(media_type="")
    assert description_of([pool(remote="[]"), pool(DESCRIPTIONS)], "/draw") == expected


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "[" * 100_000,
        '{"": {"text": 7}}',
        '{"": {"text": "\\ud800"}}',
        '{"": {"request": {"default": NaN}}}',
        '{"": {"request": %s}}' % ('{"items": ' * 2000 + "{}" + "}" * 2000),
    ],
    ids=["empty", "list", "endless", "number", "surrogate", "NaN", "deep"],
)
def test_an_invalid_description_counts_as_none_and_spoils_no_other_path(text):
    assert documented(text) == Description()


def places_in(value):
    keys = value if isinstance(value, dict) else range(len(value)) if type(value) is list else ()
    for key in keys:
        yield value, key
        yield from places_in(value[key])


@pytest.mark.slow
def test_a_changed_description_is_refused_or_usable():
    dice, used = Random(1), 0
    for _ in range(1500):
        changed = dice.choice([*json.loads(DESCRIPTIONS).values()])
        owner, key = dice.choice([*places_in(changed)])
        owner[key] = dice.choice(ODD_VALUES)
        used += documented(json.dumps({"": changed})) != Description()
    assert used > 100
