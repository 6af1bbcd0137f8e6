"""A damaged payload with tags raises only WireError, in a worker and in the balancer."""

import warnings

import numpy
import pydantic

from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.values.reader import flatten
from balancer.protocol.wire.encoding import LARGE_BYTES, WireError
from balancer.protocol.wire.payloads import is_marked, split
from balancer.worker.contract.models import Models
from tests.faults.fuzz.guided.drawn_values import Row, maker
from tests.faults.fuzz.guided.inputs import Choices, msgpack_mutator, outcome, random_seeds
from tests.support.values.plain_forms import BYTES_MAX, marked

warnings.simplefilter("ignore")


class Account(pydantic.BaseModel):
    password: pydantic.SecretStr
    rows: list[Row] = []


MODELS = Models([Account], validates=True), Models([Account], validates=False)


def check(data):
    """The input is the msgpack of a payload."""
    payload = marked(data, bytes(LARGE_BYTES))
    outcome(WireError, unpack_value, payload)
    for models in MODELS:
        outcome(WireError, unpack_value, payload, True, models)
    outcome(WireError, flatten, payload, BYTES_MAX)


def msgpack_of(values):
    payloads = filter(is_marked, (pack_value(one, True) for one in values))
    return [bytes(split(memoryview(one))[0]) for one in payloads]


def seeds():
    values = [maker(Choices(one), 2)() for one in random_seeds()]
    values += numpy.array([1j, None]), numpy.datetime64("2024-05-17")
    values += Account(password="a"), Account(password="a", rows=[Row(1, 2)])
    values.append(numpy.array(["a", None], numpy.dtypes.StringDType(na_object=None)))
    values += [numpy.zeros(LARGE_BYTES, "u1").view(one).reshape(-1, 4) for one in ("?", "f2", "c8")]
    return [one for one in msgpack_of(values) if len(one) < 600]


mutate = msgpack_mutator(seeds())
