"""A module that is a handler."""

import os

from balancer import task


@task
def add(a, b):
    return a + b


@task
async def shout(text):
    return helper(text)


@task
def pid():
    return os.getpid()


def helper(text):
    return text.upper()
