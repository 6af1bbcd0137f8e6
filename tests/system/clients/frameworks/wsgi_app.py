"""A WSGI application that calls a cluster through the client of its module."""

import json
import os

from balancer import Client

client = Client(os.environ["JOBS_ADDRESS"])
if os.environ["CALLS_AT_IMPORT"]:
    client.call({})


def application(environ, start_response):
    result = client.call(json.load(environ["wsgi.input"]))
    start_response("200 OK", [("Content-Type", "application/json")])
    return [json.dumps(result).encode()]
