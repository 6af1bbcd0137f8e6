"""The functions that the tests of journals map."""

import os
import time
from pathlib import Path


def stamp(value=None, *more, **keywords):
    """Return the arguments, and a stamp that differs for each call.

    A dict may name a file to create (``began``), one to wait for (``gate``), and one without which
    the call fails (``needs``).
    """
    if isinstance(value, dict):
        if "began" in value:
            Path(value["began"]).touch()
        while not os.path.exists(value.get("gate", "/")):
            time.sleep(0.005)
        if not os.path.exists(value.get("needs", "/")):
            raise ValueError("a file is missing")
    return [[value, *more, *keywords.values()], os.urandom(8).hex()]


def other(value):
    return value
