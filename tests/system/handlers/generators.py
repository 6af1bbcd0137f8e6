"""Generators that reuse what they yield, never end, or yield what cannot be sent."""

from datetime import date
from pathlib import Path

import numpy

from balancer import task


@task
def steps(count):
    progress = {"step": 0, "day": date(2024, 5, 17), "sums": numpy.zeros(10_000)}
    for _ in range(count):
        progress["step"] += 1
        progress["sums"] += 1
        yield progress


@task
def endless(path):
    try:
        while True:
            yield numpy.zeros(10_000)
    finally:
        Path(path).touch()


@task
def unsendable(path):
    try:
        yield 1
        yield {"lock": object()}
    finally:
        Path(path).touch()


@task
async def async_steps(count):
    for chunk in steps(count):
        yield chunk


@task
async def async_endless(path):
    try:
        while True:
            yield "x" * 80_000
    finally:
        Path(path).touch()
