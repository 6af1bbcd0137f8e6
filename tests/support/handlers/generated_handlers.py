"""Functions with the kinds of signatures that generated clients must be able to call."""

from collections.abc import Iterator
from typing import Literal

from pydantic import BaseModel

from balancer import task


class Point(BaseModel):
    x: float
    title: str = ""


class Trip(BaseModel):
    start: Point
    end: Point


class Api:
    @task
    def size(self, picture: bytes) -> tuple[int, int]:
        return len(picture), picture[0]

    @task
    def reverse(self, picture: bytes) -> bytes:
        return picture[::-1]

    @task(validate=True)
    def album(self, pictures: list[bytes], widths: list[int], public: bool = True) -> list:
        return [[*map(len, pictures)], widths, public]

    @task(validate=True)
    def embed(self, text: str, image: bytes | None = None):
        return [text, image and len(image)]

    @task(validate=True)
    def crop(self, picture: bytes, corner: Point, size: tuple[int, int]) -> list:
        return [len(picture), corner.x, size]

    @task(validate=True)
    def distance(self, trip: Trip) -> float:
        return trip.end.x - trip.start.x

    @task(validate=True)
    def mirror(self, point: Point) -> Point:
        return Point(x=-point.x, title=point.title)

    @task(validate=True)
    def swap(self, pair: tuple[int, str]) -> tuple[str, int]:
        return pair[1], pair[0]

    @task(validate=True)
    def total(self, numbers: list[int], start: int = 0) -> int:
        return sum(numbers, start)

    @task
    def shout(self, words: list[str]) -> list[str]:
        return [word.upper() for word in words]

    @task(unpack=True)
    def pad(self, text: str, side: Literal["left", "right"]) -> str | None:
        return f" {text}" if side == "left" else f"{text} "

    @task
    def upto(self, end: int) -> Iterator[int]:
        yield from range(end)

    @task
    def echo(self, request):
        return request

    @task
    def sizes(self, files: list[bytes]) -> list[int]:
        return [*map(len, files)]

    @task(media_type="image/png")
    def draw(self, text: str) -> bytes:
        return b"\x89" + text.encode()
