"""No description from a remote worker makes the gateway fail."""

import asyncio
import json
from contextlib import suppress
from random import Random

import pytest

from balancer.web.gateway.arguments.description import Description
from balancer.web.gateway.arguments.remote_descriptions import read_remote_descriptions
from balancer.web.gateway.documentation import as_html
from balancer.web.gateway.http_request import BINARY, URL_ENCODED
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.openapi import Operation, openapi
from balancer.worker.loading.descriptions import describe_handler
from tests.support.handlers import generated_handlers

DESCRIPTIONS = describe_handler(f"{generated_handlers.__name__}:Api")
ODD_VALUES = [None, True, 7, "", "x", [], [7], ["x"], [[]], {}, {"x": 7}, {"x": {}}]


def test_a_real_description_is_kept_except_for_its_media_type():
    expected = json.loads(DESCRIPTIONS)
    del expected["draw"]["media_type"]
    expected[""]["signature"] = {}
    assert read_remote_descriptions(DESCRIPTIONS) == expected


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "[" * 100_000,
        '{"": {"text": "\\ud800"}}',
        '{"": {"request": {"default": NaN}}}',
        '{"": {"request": %s}}' % ('{"items": ' * 100 + "{}" + "}" * 100),
    ],
    ids=["empty", "list", "endless", "surrogate", "NaN", "deep"],
)
def test_an_invalid_description_counts_as_none(text):
    assert read_remote_descriptions(text) is None


def places_in(value):
    keys = value if isinstance(value, dict) else range(len(value)) if type(value) is list else ()
    for key in keys:
        yield value, key
        yield from places_in(value[key])


def use(description):
    operations = [Operation("/f", "pool", description)]
    json.dumps(openapi("cluster", iter(operations), False))
    as_html("cluster", "http://localhost", operations, False)
    query = b"text=1&widths=1&size=1&start=1"
    for body, kind in (b"[1]", ""), (b"", ""), (b"\xff", BINARY), (query, URL_ENCODED):
        with suppress(Refusal):
            asyncio.run(description.to_signature().payload_of(body, kind.encode(), query))


@pytest.mark.slow
def test_a_changed_description_is_refused_or_usable():
    dice, used = Random(1), 0
    for _ in range(1500):
        changed = dice.choice([*json.loads(DESCRIPTIONS).values()])
        owner, key = dice.choice([*places_in(changed)])
        owner[key] = dice.choice(ODD_VALUES)
        if read := read_remote_descriptions(json.dumps({"": changed})):
            use(Description(**read[""]))
            used += 1
    assert used > 100
