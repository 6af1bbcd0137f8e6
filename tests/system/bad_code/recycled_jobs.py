"""Handlers that tell which process has served a request."""

import os
import time

kept = []


def pid(size):
    kept.append(b"x" * size)
    return os.getpid()


def chunks(count):
    for _ in range(count):
        time.sleep(0.1)
        yield os.getpid()


class Together:
    def batch(self, requests):
        return [os.getpid()] * len(requests)
