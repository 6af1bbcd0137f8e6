"""The handler of ``many_workers.py``. It imports little, so that hundreds of workers are small."""

import time


def echo(request: tuple[int, float]) -> list[int]:
    number, duration_s = request
    time.sleep(duration_s)
    return [number]
