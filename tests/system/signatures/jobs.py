"""Functions that the command line calls by name, and functions that return a subclass."""

import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pydantic import BaseModel

from balancer import task
from tests.support.waiting import wait_until

if "LOADS_UNTIL" in os.environ:
    wait_until(Path(os.environ["LOADS_UNTIL"]).exists)


class User(BaseModel):
    name: str


class StoredUser(User):
    password: str


@dataclass
class Guest:
    name: str


@dataclass
class StoredGuest(Guest):
    password: str


@task
def add(a, b):
    return a + b


@task
def join(text: str, number: int):
    return repr((text, number))


@task
def user(name: str) -> User:
    return StoredUser(name=name, password="secret")


@task
def users(name: str) -> Iterator[User]:
    yield StoredUser(name=name, password="secret")


@task
def guest(name: str) -> Guest:
    return StoredGuest(name, "secret")


@task
def guests(name: str) -> Iterator[Guest]:
    yield StoredGuest(name, "secret")
