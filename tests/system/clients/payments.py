"""Handlers that refuse an amount: zero in their validation, and a negative one in their body."""

from collections.abc import AsyncIterator
from typing import Annotated

from pydantic import AfterValidator

from balancer import BadRequest, task

REFUSAL = BadRequest("not this amount")


def _not_zero(amount: int) -> int:
    if not amount:
        raise REFUSAL
    return amount


Amount = Annotated[int, AfterValidator(_not_zero)]


@task(validate=True, unpack=True)
def pay(amount: Amount) -> int:
    if amount < 0:
        raise REFUSAL
    return amount


@task(validate=True, unpack=True)
async def pay_in_parts(amount: Amount) -> AsyncIterator[int]:
    yield pay(amount)


class PayAll:
    @task(validate=True)
    def batch(self, orders: list[dict[str, Amount]]) -> list[int]:
        return [pay(**order) for order in orders]
