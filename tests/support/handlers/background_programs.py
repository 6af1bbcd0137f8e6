"""Handlers and applications that leave work behind. They use files in the folder ``NOTES``.

A request names a function of this module. Its background work ends when the file ``gate`` exists.
"""

import asyncio
import os
import threading
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import cache
from inspect import isawaitable
from multiprocessing import get_context
from pathlib import Path

from balancer.protocol.wire import worker_messages

NOTES = Path(os.environ["NOTES"])
POOL = ThreadPoolExecutor(1, "module")
POOL.submit(int).result()  # its thread is from the import
_tasks = []
_encode_idle_answer = worker_messages.encode_idle_answer


def note(file, line):
    with (NOTES / file).open("a") as notes:
        notes.write(f"{line}\n")


def _note_idle_answer(text):
    note("answers", text)
    return _encode_idle_answer(text)


worker_messages.encode_idle_answer = _note_idle_answer  # so a test can wait for a question


def work():
    while not (NOTES / "gate").exists():
        time.sleep(0.01)
    note("events", "work ended")


async def work_async():
    while not (NOTES / "gate").exists():
        await asyncio.sleep(0.01)
    note("events", "work ended")


# --- background work ------------------------------------------------------------------------------


def thread():
    threading.Thread(target=work, name="mail").start()


def pool_job():
    POOL.submit(work)


def task():
    _tasks.append(asyncio.create_task(work_async(), name="mail"))


def executor_job():
    asyncio.get_running_loop().run_in_executor(None, work)


def task_in_other_loop():
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    _tasks.append(asyncio.run_coroutine_threadsafe(work_async(), loop))


def process_job():
    _processes().submit(work)


def blocked_loop():
    async def block():
        await asyncio.sleep(0.05)  # until the reply is sent
        note("events", "blocked")
        work()

    _tasks.append(asyncio.create_task(block()))


@cache
def _processes():
    return ProcessPoolExecutor(1, get_context("spawn"))


# --- no background work ---------------------------------------------------------------------------


def nothing():
    pass


def with_joblib():
    from joblib import Parallel, delayed

    Parallel(n_jobs=2)(delayed(abs)(number) for number in range(4))


def idle_threads():
    POOL.submit(int).result()
    threading.Thread(target=threading.Event().wait, daemon=True).start()


def ordinary():
    idle_threads()
    _processes().submit(int).result()


async def ordinary_async():
    await asyncio.to_thread(ordinary)
    await asyncio.gather(asyncio.sleep(0), asyncio.sleep(0))


# --- handlers -------------------------------------------------------------------------------------


class _WithThread:
    def __init__(self):
        self._is_closed = threading.Event()
        threading.Thread(target=self._is_closed.wait).start()

    def close(self):
        self._is_closed.set()
        note("events", "closed")


class Plain(_WithThread):
    def __call__(self, name):
        globals()[name]()
        return os.getpid()


class Batch(_WithThread):
    def batch(self, names):
        return [globals()[name]() or os.getpid() for name in names]


class Async(_WithThread):
    async def setup(self):
        _tasks.append(asyncio.create_task(asyncio.Event().wait()))

    async def __call__(self, name):
        result = globals()[name]()
        if isawaitable(result):
            await result
        return os.getpid()


class Streaming(_WithThread):
    def __call__(self, count):
        for _ in range(count):
            yield os.getpid()


# --- applications ---------------------------------------------------------------------------------


def fastapi_app():
    import httpx
    from fastapi import BackgroundTasks, FastAPI
    from fastapi.concurrency import run_in_threadpool

    jobs = asyncio.Queue()

    async def run_jobs():
        while True:
            await run_in_threadpool(await jobs.get())  # its thread lives as long as this task
            jobs.task_done()

    @asynccontextmanager
    async def lifespan(app):
        runner = asyncio.create_task(run_jobs())
        async with httpx.AsyncClient(trust_env=False) as app.state.client:
            yield
        runner.cancel()
        await asyncio.wait([runner])
        note("events", "closed")

    app = FastAPI(lifespan=lifespan)

    @app.middleware("http")
    async def pass_on(request, call_next):
        return await call_next(request)

    @app.get("/after/{name}")
    def after(name: str, tasks: BackgroundTasks):
        tasks.add_task(globals()[name])
        return os.getpid()

    @app.get("/fetch/{port}")
    async def fetch(port: int):
        await ordinary_async()
        jobs.put_nowait(nothing)
        await jobs.join()
        (await app.state.client.get(f"http://localhost:{port}/")).raise_for_status()
        return os.getpid()

    return app


def flask_app():
    from flask import Flask, jsonify

    app = Flask(__name__)

    @app.get("/after/<name>")
    def after(name):
        response = jsonify(os.getpid())
        response.call_on_close(globals()[name])
        return response

    return app
