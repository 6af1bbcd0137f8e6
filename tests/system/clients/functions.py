"""Handlers for the tests of ``client.function``."""

import os
from functools import partial, wraps

from pydantic import BaseModel, Field

from balancer import current, task


class User(BaseModel):
    name: str = Field("nobody", alias="userName")


def swallowing_errors(function):
    @wraps(function)
    def wrapper(*arguments, **keywords):
        try:
            return function(*arguments, **keywords)
        except TypeError:
            return "swallowed"

    return wrapper


class Methods:
    @task
    def show(self, first=None, /, *more, key="k", timeout=0, **others):
        return [first, [*more], key, timeout, others]

    @task
    @swallowing_errors
    def power(self, base, exponent=2):
        return base**exponent

    @task
    def length(self, value):
        return len(value)

    @task
    def count(self, end, step=1):
        yield from range(0, end, step)

    @task
    def die_once(self, value, *, times=1):
        if current().attempt == 1:
            os._exit(1)
        return value * times

    @task(unpack=False, validate=True)
    def whole(self, user: User, other=None):
        return user.name

    @task(validate=True)
    def greet(self, users: list[User], word: str = "hi"):
        return [f"{word} {user.name}" for user in users]


async def subtract(a, b=1):
    return a - b


def cite(page, window=None, /, journal=None, *, key=None):
    ordered = [page, journal, key]  # a local variable with the name of an option is no parameter
    return ordered


class Batch:
    @task(validate=True)
    def batch(self, users: list[User]):
        return [user.name for user in users]


def _read(name, *, root, mode="r"):
    return [root, name, mode]


read = swallowing_errors(partial(_read, root="/public"))
