"""An ordinary FastAPI application. Each endpoint takes a number and answers with its triple.

It uses threads in the usual ways: synchronous endpoints, ``asyncio.to_thread``, background tasks
and a pool of its own. Each call of ``tenacity`` leaves a ``threading.local`` to the garbage
collector.
"""

import asyncio
import logging
import os
from concurrent.futures import ThreadPoolExecutor

from fastapi import BackgroundTasks, FastAPI
from jinja2 import Template
from pydantic import BaseModel
from sqlalchemy import NullPool, create_engine, literal, select
from tenacity import retry, stop_after_attempt, wait_random

CONFIRMATION = Template("order {{ number }} is confirmed")

app = FastAPI()
database = create_engine("sqlite://", poolclass=NullPool)
pool = ThreadPoolExecutor(4)
logger = logging.getLogger("shop")
logger.setLevel(logging.INFO)
logger.propagate = False
logger.addHandler(logging.FileHandler(os.devnull))


class Item(BaseModel):
    number: int


@retry(stop=stop_after_attempt(3))
def total(number):
    with database.connect() as connection:
        return connection.scalar(select(literal(number) * 3))


@app.post("/price")
def price(item: Item):
    errors = [ConnectionError("the supplier is busy")]

    @retry(stop=stop_after_attempt(3), wait=wait_random(0.1, 1.5))
    def ask_supplier():
        if errors:
            raise errors.pop()
        return item.number * 3

    return ask_supplier()


@app.post("/stock")
async def stock(item: Item):
    return await asyncio.to_thread(total, item.number)


@app.post("/order")
def order(item: Item, tasks: BackgroundTasks):
    tasks.add_task(logger.info, CONFIRMATION.render(number=item.number))
    return total(item.number)


@app.post("/report")
def report(item: Item):
    return sum(pool.map(total, (item.number, 0, 0)))


@app.post("/ping")
async def ping(item: Item):
    return item.number * 3
