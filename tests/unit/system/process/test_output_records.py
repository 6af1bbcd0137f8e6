"""What a worker prints becomes valid JSON of limited size and depth."""

import json

import numpy
import pytest

from balancer.system.process.output_records import (
    DEPTH_MAX,
    MARK,
    RECORD_BYTES_MAX,
    OutputRecord,
    bounded,
    encode_record,
    read_records,
)


@pytest.mark.parametrize(
    "line",
    [
        "{broken",
        "[1]",
        json.dumps({"level": "error", "a": "x" * RECORD_BYTES_MAX}),
        MARK + '{"text": 1, "level": "error", "request": null}',
    ],
    ids=["broken", "list", "long", "marked"],
)
def test_a_line_that_is_no_usable_object_stays_text(line):
    assert [*read_records(line)] == [OutputRecord(line)]


def test_a_very_deep_object_keeps_its_text_whether_or_not_this_python_can_parse_it():
    line = '{"a":' * 9000 + "1" + "}" * 9000
    (record,) = read_records(line)
    assert record[:3] == OutputRecord(line)[:3]
    assert json.dumps(record.fields).count("{") in (0, DEPTH_MAX)


@pytest.mark.parametrize(
    ("fields", "level"),
    [({"levelname": "WARN"}, "warning"), ({"severity": "debug"}, "debug"), ({"level": []}, "info")],
)
def test_a_printed_object_keeps_its_level_and_fields(fields, level):
    line = json.dumps(fields)
    assert [*read_records(line)] == [OutputRecord(line, level, None, fields)]


def test_fields_are_valid_json_of_limited_depth():
    (record,) = read_records('{"a": NaN, "b": 1e999, "c": ' + "[" * 50 + "]" * 50 + "}")
    assert json.dumps(record.fields, allow_nan=False).count("[") == DEPTH_MAX - 1


def test_a_large_record_is_shortened_and_keeps_its_level_and_request():
    line = encode_record(OutputRecord("\0" * 10**6, "error", "r1", {"a": "x" * 10**6}))
    assert len(line) <= RECORD_BYTES_MAX
    (record,) = read_records(line.decode().rstrip("\n"))
    assert record[1:4] == ("error", "r1", None)


def test_a_record_of_loguru_keeps_its_level():
    (record,) = read_records('{"text": "…", "record": {"level": {"name": "ERROR", "no": 40}}}')
    assert record.level == "error"


def test_the_numbers_of_numpy_are_numbers():
    numbers = [numpy.float32(0.75), numpy.int64(1), numpy.bool_(True), numpy.float32("nan")]
    shown = bounded([*numbers, numpy.zeros(2), numpy.complex64(1)])
    assert json.dumps(shown) == '[0.75, 1, true, "nan", "<ndarray>", "<complex64>"]'
