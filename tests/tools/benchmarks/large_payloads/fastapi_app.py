"""The handler of uploads as a FastAPI application."""

from fastapi import FastAPI, Request, Response

from tests.tools.benchmarks.large_payloads.handlers import inference

app = FastAPI()


@app.post("/inference")
async def upload(request: Request):
    return Response(inference(await request.body()))
