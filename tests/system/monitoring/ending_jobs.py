"""A handler that ends its worker in the way that the request names."""

import os
import signal
import time
from pathlib import Path

FOLDER = Path(os.environ["ENDING_FOLDER"])
while (FOLDER / "endless import").exists():
    time.sleep(0.02)


def work(how):
    (FOLDER / "begun").touch()
    while not (FOLDER / "gate").exists():
        time.sleep(0.02)
    if how == "memory":
        kept = bytearray(b"x") * 400_000_000
        time.sleep(len(kept))
    if how in ("SIGKILL", "SIGSTOP"):
        signal.raise_signal(getattr(signal, how))
    return "done"
