"""The client of the command line, which is no Python program: its requests must fit a function's
annotations, and its results are plain values."""

from balancer.client.call import PackedRequest
from balancer.client.client import Client


class PlainRequest(PackedRequest):
    __slots__ = ()
    wants_types = False


class PlainClient(Client):
    _request_type = PlainRequest
