"""Handlers whose start the test ends, by the file that the variable ``GATE`` names."""

import os
import time
from pathlib import Path

from balancer import task


class _Loading:
    def setup(self):
        gate = Path(os.environ["GATE"])
        while not gate.exists():
            time.sleep(0.01)
        if gate.read_text():
            raise RuntimeError(gate.read_text())


class Translator(_Loading):
    def __call__(self, request):
        return "translated"


class Speech(_Loading):
    def transcribe(self, request):
        return "transcribed"


@task
def ping(request):
    return "pong"
