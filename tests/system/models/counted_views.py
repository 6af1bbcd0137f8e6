"""The manual's view for embeddings, as a GET and a POST that write down each of their runs."""

from fastapi import Header, Request
from web import Texts, app, embeddings


@app.api_route("/{text}", methods=["GET", "POST"])
async def counted(text: str, request: Request, authorization: str = Header("")):
    with open(f"{request.method}s", "a") as runs:
        runs.write(f"{text}\n")
    return await embeddings(Texts(input=text), authorization)
