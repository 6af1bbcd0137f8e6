"""A validated model arrives with its class, its values and its set fields, or is refused."""

import ipaddress
import math
import tracemalloc
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import date
from fractions import Fraction
from typing import Annotated, Any, Generic, TypeVar

import pydantic
import pytest
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, RootModel, SecretStr

from balancer import BadRequest, register_type, task
from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.wire.encoding import WireError
from balancer.worker.contract.contract import Contract
from balancer.worker.contract.models import Models
from tests.support.values.plain_forms import flattened, plain_form
from tests.support.values.sending import tagged, written_by_hand

Item = TypeVar("Item")


class Entry(BaseModel):
    pass


class Inner(Entry):
    model_config = ConfigDict(extra="allow")
    count: int = Field(1, ge=0, alias="N")
    odd: int = None
    tags: list[str] = []


class Sub(Inner):
    more: float = math.inf


class Strict(BaseModel):
    model_config = ConfigDict(strict=True, extra="forbid")
    pair: tuple[int, date]
    default: Inner | None = None

    @pydantic.computed_field
    def first(self) -> int:
        return self.pair[0]


class Rich(BaseModel):
    url: pydantic.HttpUrl
    address: ipaddress.IPv4Address
    blob: pydantic.Base64Bytes
    hidden: int = Field(0, exclude=True)
    inner: list[Inner] = []


class Page(BaseModel, Generic[Item]):  # noqa: UP046 (users write this, too)
    items: list[Item]


class Holder(BaseModel):
    entry: Entry
    share: Fraction = Fraction(1, 3)
    tags: list[str] = Field(default_factory=list, min_length=1)


@dataclass
class Box(Generic[Item]):  # noqa: UP046 (users write this, too)
    content: Item


class Cents(BaseModel):
    amount: Annotated[int, AfterValidator(lambda euros: 100 * euros)]


class Doubling(BaseModel):
    inner: Inner

    @pydantic.model_validator(mode="after")
    def double(self):
        self.inner.count *= 2
        return self


class Account(BaseModel):
    password: SecretStr


@register_type
@dataclass
class Crate:
    width: int
    uses: int = field(default=0, init=False)


def models_of(annotation):
    return Models([annotation], validates=True)


def checking(function):
    return Contract(task(validate=True)(function), is_batch=False, has_chunks=False).item_from


def validated(value, annotation=None):
    return unpack_value(pack_value(value, True), True, models_of(annotation or type(value)))


INNERS = [Inner(), Inner(N=1), Sub(N=3, more=1, other=(1,))]
MODELS = [
    *INNERS,
    Strict(pair=(1, date.min), default=Inner(N=2)),
    Rich(url="https://shop.example", address="10.0.0.1", blob="aGk=", hidden=4, inner=INNERS),
    RootModel[list[Inner]]([Inner(N=4)]),
    Holder(entry=Sub(N=2)),
    Page[list[Inner]](items=[[Inner(N=4)]]),
]


@pytest.mark.parametrize("model", MODELS, ids=lambda one: type(one).__name__)
def test_a_model_arrives_as_it_was(model):
    got = validated(model)
    assert (type(got), got, got.model_fields_set) == (type(model), model, model.model_fields_set)
    assert flattened(pack_value(model, True)) == plain_form(model)


@pytest.mark.parametrize("annotation", [Entry, Inner, Inner | Sub, list[Entry]])
def test_a_model_keeps_its_class_if_a_base_is_named(annotation):
    assert type(validated(Sub(), annotation)) is Sub


def test_a_subclass_that_the_worker_lacks_is_refused():
    models = models_of(Entry)
    assert unpack_value(pack_value(Inner(), True), True, models) == Inner()
    payload = pack_value(type("Later", (Inner,), {})(), True)
    with pytest.raises(WireError, match=r"cannot tell which class .*Later is"):
        unpack_value(payload, True, models)


def test_a_model_that_no_annotation_names_is_not_built():
    assert validated(Cents(amount=3), Inner) == {"amount": 300}


def changed(value, **fields):
    vars(value).update(fields)
    return value


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (Cents(amount=3), "Cents.amount: validation would convert this field again"),
        (Cents.model_construct(amount=3), "convert this field again"),
        (Doubling(inner=Inner()), "convert this field again"),
        (changed(Crate(1), uses=5), "convert this field again"),
        (Inner.model_construct(count=-5), "Inner.count: Input should be greater"),
        (changed(Inner(), count=-1), "Inner.count: Input should be greater"),
        (Crate("wide"), "Crate.width: Input should be a valid integer"),
    ],
)
def test_a_validator_is_neither_skipped_nor_applied_twice(value, text):
    with pytest.raises(WireError, match=text):
        validated(value)


@pytest.mark.parametrize("path", ["", "Other"])
def test_a_registered_dataclass_is_validated_whatever_its_tag_says(path):
    payload = written_by_hand(tagged(f"fields\0Crate\0any\0{path}", {"width": "x"}))
    with pytest.raises(WireError, match="valid integer"):
        unpack_value(payload, True, models_of(Crate))


def test_the_type_arguments_of_a_dataclass_are_checked():
    def unpack(box: Box[int]): ...

    with pytest.raises(BadRequest, match="valid integer"):
        checking(unpack)(validated(Box("a"), Box[int]))


def test_an_excluded_field_that_cannot_be_sent_stays_behind():
    model = pydantic.create_model("Job", lock=(Any, Field(None, exclude=True)))
    assert validated(model(lock=object())) == model()


def test_a_secret_reaches_only_a_python_worker():
    account = Account(password="open sesame")
    assert validated(account).password.get_secret_value() == "open sesame"
    assert b"sesame" not in pack_value(account)
    with pytest.raises(WireError, match="get_secret_value"):
        flattened(pack_value(account, True))


class Samples(BaseModel):
    values: list[int]


def test_a_wrong_list_takes_no_more_memory_than_a_right_one():
    def loudest(samples: Samples): ...

    def peak_bytes(item):
        tracemalloc.start()
        try:
            with suppress(BadRequest):
                validate({"values": [item] * 50_000})
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    validate = checking(loudest)
    with pytest.raises(BadRequest, match=r"^samples\.values\.0: [^;]*valid integer[^;]*; [^;]*$"):
        validate({"values": [0.5] * 3})
    assert peak_bytes(0.5) < 3 * peak_bytes(7)
