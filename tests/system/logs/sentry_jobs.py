"""Handlers and applications that fail, with Sentry set up as the manual says."""

import logging
import os
import sys

import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

sys.modules.update(dict.fromkeys(os.environ.get("NOT_INSTALLED", "").split()))
sentry_sdk.init(integrations=[LoggingIntegration(event_level=logging.ERROR)])


def fail_inside():
    raise ValueError("boom")


def plain(request):
    fail_inside()


async def awaited(request):
    fail_inside()


def stream(request):
    yield 1
    fail_inside()


def wsgi(environ, start_response):
    fail_inside()


async def asgi(scope, receive, send):
    if scope["type"] == "http":
        fail_inside()


class BrokenSetup:
    def setup(self):
        fail_inside()

    def __call__(self, request):
        return request


def flask():
    from flask import Flask

    app = Flask(__name__)
    app.post("/")(fail_inside)
    return app


def fastapi():
    from fastapi import FastAPI

    app = FastAPI()
    app.post("/")(fail_inside)
    return app
