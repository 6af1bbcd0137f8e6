"""The job as a FastAPI application."""

from fastapi import FastAPI

from tests.tools.benchmarks.real_work.jobs import compute

app = FastAPI()


@app.get("/{work_ms}")
async def work(work_ms: int):
    return compute(work_ms)
