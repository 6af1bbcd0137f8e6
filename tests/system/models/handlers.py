"""Handlers that call their own cluster, or return what could be dropped."""

import os

import balancer
from balancer import Client, task
from tests.support.handlers.jobs import work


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
    async with own_cluster(balancer.AsyncClient) as client:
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
