"""A web application whose framework turns a view's exception into a 500."""

from fastapi import FastAPI

app = FastAPI()


@app.get("/orders")
def orders():
    raise LookupError("the table is missing")
