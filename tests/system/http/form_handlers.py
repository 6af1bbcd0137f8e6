"""Handlers that take forms. Each answers with the ``repr`` of what it gets."""

import time
from datetime import date
from pathlib import Path

from pydantic import BaseModel, Field

from balancer import task


class Crop(BaseModel):
    left: int


class Page(BaseModel):
    pdf: bytes
    page_numbers: list[int] = Field([], alias="pageNumbers")
    crop: Crop | None = None


class Forms:
    @task(validate=True)
    def resize(self, picture: bytes, width: int):
        return repr((picture, width))

    @task
    def unvalidated(self, pictures: list[bytes], width: int):
        return repr((pictures, width))

    @task(validate=True, unpack=True)
    def optional(
        self,
        picture: bytes,
        mask: bytes | None = None,
        width: int = 5,
        day: date | None = None,
        note: str = "none",
    ):
        return repr((picture, mask, width, day, note))

    @task(validate=True)
    def page(self, page: Page):
        return repr((page.pdf, page.page_numbers, page.crop))

    @task(validate=True)
    def scale(self, image: bytes, width: int = 3, mask: bytes | None = None):
        return repr((image, width, mask))

    @task
    def whole(self, request):
        return repr(request)

    @task
    def one_file(self, picture: bytes):
        return repr(picture)

    @task
    def sizes(self, first: bytes, second: bytes):
        return [len(first), len(second)]


class Late:
    """Starts once there is a file ``release``."""

    def setup(self):
        while not Path("release").exists():
            time.sleep(0.01)

    def __call__(self, pictures: list[bytes], width: int):
        return repr(pictures)
