"""The job as a Celery task, with Redis as the broker and as the store of results."""

import os

from celery import Celery

from tests.tools.benchmarks.real_work import jobs

REDIS = f"redis+socket://{os.environ[jobs.REDIS_VARIABLE]}"

app = Celery(broker=REDIS, backend=REDIS)
# With these two, Celery runs the call of a killed worker again, as a cluster does.
app.conf.task_acks_late = True
app.conf.task_reject_on_worker_lost = True

answer = app.task(jobs.answer)
