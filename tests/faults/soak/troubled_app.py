"""A small stand-in for ``shop.py``. The variable TROUBLE names what its first request does."""

import json
import logging
import os
import warnings

from starlette.requests import Request
from starlette.responses import JSONResponse

import balancer


async def app(scope, receive, send):
    if scope["type"] != "http":
        return
    number = json.loads(await Request(scope, receive).body())["number"]
    response = JSONResponse(3 * number)
    match os.environ.get("TROUBLE") if number == 0 else None:
        case "status":
            response = JSONResponse(0, 404)
        case "result":
            response = JSONResponse(1)
        case "logged warning":
            logging.warning("the product is in %s", balancer.__path__[0])
        case "Python warning":
            warnings.warn("a warning of Python", RuntimeWarning, stacklevel=1)
    await response(scope, receive, send)
