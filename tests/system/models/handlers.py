"""Handlers that hold a lock, call their own cluster, or return what could be dropped."""

import fcntl
import os
from pathlib import Path

import numpy

from balancer import AsyncClient, Client, task
from tests.support.handlers.jobs import work


class Exclusive:
    """Stands for a model that fills its GPU: only one process of a slot can hold its lock."""

    def setup(self):
        folder = Path(os.environ["FOLDER"])
        if (folder / "broken").exists():
            raise RuntimeError("the new code is broken")
        descriptor = os.open(folder / os.environ["WORKER_NUMBER"], os.O_CREAT | os.O_WRONLY)
        try:
            fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            (folder / "taken").touch()
            raise
        self._has_asked_for_replacement = False

    def __call__(self, request):
        self._has_asked_for_replacement |= request.get("spoil", False)
        if self._has_asked_for_replacement:
            raise RuntimeError("spoilt")
        return work(request)


def own_cluster(kind=Client):
    return kind(os.environ["CLUSTER_BIND"], key=os.environ.get("CLUSTER_KEY"))


@task
def length(text):
    return len(text)


@task
def outer(request):
    work(request)
    with own_cluster() as client:
        return client.call.length("four")


@task
async def async_outer(request):
    work(request)
    async with own_cluster(AsyncClient) as client:
        return await client.call.length("four")


@task
def streaming_outer(request):
    yield 0
    work(request)
    with own_cluster() as client:
        yield from client.stream.length("four")


@task
def foreign(request):
    with Client(request["address"]) as client:
        return client.send({}, timeout=0.5).reason


class OnePool:
    def length(self, text):
        return len(text)

    def outer(self, request):
        return outer(request)

    def work(self, request):
        return work(request)


@task
def complete(request):
    yield from request["chunks"]
    return request["returned"]


class Tensor:
    """Has what a tensor of PyTorch has, and like it no ``__array_interface__``."""

    def __init__(self, values):
        self._values = numpy.asarray(values)
        self.ndim = self._values.ndim

    def __len__(self):
        return len(self._values)

    def __getitem__(self, index):
        return Tensor(self._values[index])

    def tolist(self):
        return self._values.tolist()


class Frame:
    """Has the length of its rows but yields its columns, like a data frame."""

    columns = ("only",)

    def __len__(self):
        return 1

    def __iter__(self):
        return iter(self.columns)


class Rows:
    def batch(self, requests):
        return {
            "tensor": Tensor([[1, 2]] * len(requests)),
            "range": range(7, 7 + len(requests)),
            "scalar": Tensor(1),
            "frame": Frame(),
            "map": {"key": 1},
            "set": {1},
            "text": "x",
        }[requests[0]]
