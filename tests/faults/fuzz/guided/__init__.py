"""Coverage-guided fuzzing of the parsers, with atheris.

Each *harness* ``fuzz_NAME.py`` has ``check(data)``, which raises if a property fails, and
``seeds()``. It may also have ``mutate(data, seed)``. Its docstring names the properties.

Inputs have at most 4 KiB, so costs that grow too fast need tests of their own. Only the project's
Python code guides the fuzzer: msgpack, httptools, ``tomllib`` and ``email`` do not.
"""

from importlib import import_module
from pathlib import Path

NAMES = sorted(path.stem.removeprefix("fuzz_") for path in Path(__file__).parent.glob("fuzz_*.py"))


def harness_named(name):
    return import_module(f"{__name__}.fuzz_{name}")
