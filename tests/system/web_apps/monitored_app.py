"""A FastAPI application that leaves work behind in a thread, under Sentry or OpenTelemetry.

The variable LIBRARIES names those that are set up, in their order. Neither sends anything.
"""

import asyncio
import os
import sys
import threading
import time

import sentry_sdk
from fastapi import BackgroundTasks, FastAPI
from opentelemetry.instrumentation.asyncio import AsyncioInstrumentor
from opentelemetry.instrumentation.threading import ThreadingInstrumentor
from sentry_sdk.transport import Transport

SHORT_JOB_S = 0.3


class Nowhere(Transport):
    def capture_envelope(self, envelope):
        pass


def set_up_sentry():
    sentry_sdk.init(dsn="http://key@127.0.0.1/1", transport=Nowhere, traces_sample_rate=1.0)


def set_up_opentelemetry():
    ThreadingInstrumentor().instrument()
    AsyncioInstrumentor().instrument()


SETUPS = {"sentry_sdk": set_up_sentry, "opentelemetry": set_up_opentelemetry}
for library in os.environ["LIBRARIES"].split():
    SETUPS[library]()

app = FastAPI()
tasks = set()
short_jobs_s = []


def callers():
    """Return the module of each frame of this thread, the outermost first."""
    modules, frame = [], sys._getframe()
    while frame := frame.f_back:
        modules.insert(0, frame.f_globals["__name__"])
    return modules


def wait_for_ever():
    threading.Event().wait()


async def run_short_jobs():
    while True:
        await asyncio.to_thread(time.sleep, SHORT_JOB_S)
        short_jobs_s.append(SHORT_JOB_S)


@app.get("/")
async def state():
    return {"pid": os.getpid(), "worked_s": sum(short_jobs_s)}


@app.get("/callers")
async def callers_of_to_thread():
    return await asyncio.to_thread(callers)


@app.get("/hang/to_thread")
async def hang_in_to_thread():
    tasks.add(asyncio.create_task(asyncio.to_thread(wait_for_ever)))
    return await state()


@app.get("/hang/background_task")
async def hang_in_background_task(background: BackgroundTasks):
    background.add_task(wait_for_ever)
    return await state()


@app.get("/poll")
async def poll():
    tasks.add(asyncio.create_task(run_short_jobs()))
    return await state()
