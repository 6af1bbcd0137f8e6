"""A Celery application whose task calls a cluster through the client of its module."""

import os

from celery import Celery

from balancer import Client

app = Celery(broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])
client = Client(os.environ["JOBS_ADDRESS"])
if os.environ["CALLS_AT_IMPORT"]:
    client.call({})


@app.task(name="forward")
def forward(job):
    return client.call(job)
