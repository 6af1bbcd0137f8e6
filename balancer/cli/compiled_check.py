"""Find compiled modules that version 0.1.0, which had a compiled build, has left in a checkout.

Git ignores these files, so a ``git pull`` keeps them. Python imports a compiled module in
preference to its source, so the old code would run without a warning.
"""

import os
import shlex
from importlib.machinery import EXTENSION_SUFFIXES

_PACKAGE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))


def complaint() -> str | None:
    """Return an error in one line if the package holds a module compiled for this Python."""
    for directory, _, names in os.walk(_PACKAGE):
        for name in names:
            if f".{name.partition('.')[2]}" in EXTENSION_SUFFIXES:
                file = os.path.relpath(os.path.join(directory, name), os.path.dirname(_PACKAGE))
                return (
                    f"{file} was compiled by an older version, and such files hide the sources; "
                    f"delete them: find {shlex.quote(_PACKAGE)} -name '*.so' -delete"
                )
    return None
