"""The handler of the tests of the gateway, and how they ask it."""

import os
import time

import msgpack


def work(request):
    if not isinstance(request, dict):
        return request
    while not os.path.exists(request.get("after", "/")):
        time.sleep(0.01)
    return bytes(request.get("size", 1))


def send(client, request):
    client.send_multipart([b"", msgpack.packb(request)])


def receive(client):
    return msgpack.unpackb(client.recv_multipart()[-1])


def is_served(client):
    send(client, "hello")
    return receive(client)["body"] == "hello"
