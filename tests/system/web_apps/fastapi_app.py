"""A FastAPI application with uploads, pydantic, CORS, server-sent events and a lifespan."""

import asyncio
import hashlib
import os
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated

from fastapi import BackgroundTasks, FastAPI, Form, HTTPException, Request, Response, UploadFile
from fastapi.middleware.cors import CORSMiddleware
from fastapi.middleware.gzip import GZipMiddleware
from fastapi.responses import FileResponse, StreamingResponse
from pydantic import BaseModel, Field

from tests.support.handlers.bare_apps import note, wait_for


@asynccontextmanager
async def lifespan(_):
    file = os.environ.get("LIFESPAN_FILE")
    if file:
        note(file, "startup")
    yield {"model": "loaded"}
    if file:
        note(file, "shutdown")


app = FastAPI(title="Pictures", lifespan=lifespan)
app.add_middleware(CORSMiddleware, allow_origins=["https://shop.example"], allow_methods=["*"])
app.add_middleware(GZipMiddleware)


@app.middleware("http")
async def add_header(request, call_next):
    response = await call_next(request)
    response.headers["X-Path"] = request.scope["raw_path"].decode()
    return response


class Item(BaseModel):
    name: str
    price: float = Field(gt=0)


@app.post("/items", status_code=201)
def create(item: Item, response: Response) -> Item:
    response.set_cookie("first", "1")
    response.set_cookie("second", "2")
    return item


@app.get("/items/{name}")
async def read(name: str, request: Request, limit: int = 10):
    if name == "none":
        raise HTTPException(404, "no such item", {"X-Why": "sold"})
    return {"name": name, "limit": limit, "model": request.state.model, "url": str(request.url)}


@app.delete("/items/{name}", status_code=204)
def delete(name: str):
    pass


@app.post("/upload")
async def upload(files: list[UploadFile], title: Annotated[str, Form()]):
    digests = {one.filename: hashlib.sha256(await one.read()).hexdigest() for one in files}
    return {"title": title, **digests}


@app.api_route("/file", methods=["GET", "HEAD"], include_in_schema=False)
def file(path: str):
    return FileResponse(path)


@app.get("/events")
def events(gate: str = ""):
    async def produce():
        try:
            yield "data: Grüße\n\n"
            while gate and not Path(gate).exists():
                await asyncio.sleep(0.01)
            yield "event: end\ndata: 2\n\n"
        finally:
            if gate:
                note(f"{gate}.log", "closed")

    return StreamingResponse(produce(), media_type="text/event-stream")


@app.post("/later")
def later(gate: str, tasks: BackgroundTasks):
    async def block_the_loop():
        wait_for(gate)
        note(os.environ["LIFESPAN_FILE"], "task")

    tasks.add_task(block_the_loop)


@app.get("/raises")
def raises():
    raise KeyError("a secret")
