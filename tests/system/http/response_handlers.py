"""Handlers that choose the media type or the status of their response."""

from http import HTTPStatus
from typing import Annotated

from pydantic import AfterValidator

from balancer import BadRequest, task


class WrongState(BadRequest):
    def __init__(self, status):
        self.status = status


def _known(name):
    raise BadRequest("no such user", status=HTTPStatus.GONE)


class Shop:
    @task(media_type="image/png")
    def picture(self, request) -> bytes:
        return b"\x89PNG"

    @task(media_type="text/csv")
    async def table(self, request):
        return request

    @task(media_type="text/csv; charset=latin-1")
    def old_table(self, request):
        return request

    @task(media_type="application/geo+json")
    def place(self, request):
        return request

    @task
    def plain(self, request):
        return request

    @task(media_type="image/png")
    def refuse(self, status):
        raise BadRequest("no such picture", status=status)

    @task
    def cancel(self, status):
        raise WrongState(status)

    @task(validate=True)
    def greet(self, name: Annotated[str, AfterValidator(_known)]):
        return name


@task(media_type="text/html")
def page(request):
    return request
