"""The same small application in Flask and in FastAPI, to measure servers with.

Each run of ``/work`` adds its query to the file RUNS_FILE.
"""

import os
import time

import fastapi
import flask

WORK_S = 0.02
_runs = os.open(os.environ.get("RUNS_FILE", os.devnull), os.O_WRONLY | os.O_APPEND | os.O_CREAT)


def work(query):
    os.write(_runs, query + b"\n")
    time.sleep(WORK_S)
    return "done"


wsgi, asgi = flask.Flask(__name__), fastapi.FastAPI()


@wsgi.get("/items/<int:number>")
def wsgi_item(number):
    return {"number": number, "size": [640, 480]}


@asgi.get("/items/{number}")
async def asgi_item(number: int):
    return {"number": number, "size": [640, 480]}


@wsgi.route("/work", methods=["GET", "POST"])
def wsgi_work():
    return work(flask.request.query_string)


@asgi.api_route("/work", methods=["GET", "POST"])
async def asgi_work(request: fastapi.Request):
    return work(request.scope["query_string"])
