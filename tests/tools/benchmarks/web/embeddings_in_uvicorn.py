"""The manual's endpoint for embeddings, with the model in the web server's own workers."""

import os
import secrets
from pathlib import Path

from fastapi import FastAPI, Header, HTTPException
from fastapi.responses import JSONResponse
from pydantic import BaseModel
from sentence_transformers import SentenceTransformer

app = FastAPI()
model = SentenceTransformer("sentence-transformers/all-MiniLM-L6-v2")
model.encode("The first call configures the tokenizer, which is not thread-safe.")
LOGIN = f"Bearer {os.environ['API_KEY']}".encode()


class Texts(BaseModel):
    input: str | list[str]


@app.post("/v1/embeddings")
def embeddings(body: Texts, authorization: str = Header("")):
    if not secrets.compare_digest(authorization.encode(), LOGIN):
        raise HTTPException(401, "wrong API key")
    vectors = model.encode([body.input] if isinstance(body.input, str) else body.input).tolist()
    data = [{"object": "embedding", "index": n, "embedding": v} for n, v in enumerate(vectors)]
    return JSONResponse({"object": "list", "model": "all-MiniLM-L6-v2", "data": data})


@app.post("/async/v1/embeddings")
async def embeddings_in_the_event_loop(body: Texts, authorization: str = Header("")):
    return embeddings(body, authorization)


Path(f"{os.getpid()}.loaded").touch()  # uvicorn does not tell when a worker is ready
