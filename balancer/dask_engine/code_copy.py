"""Unpack one version of the user's code on a Dask machine, and notice files that workers add to it.

The unpacked folder is the workers' current directory.
"""

import io
import os
import zipfile
from contextlib import suppress
from pathlib import Path


class CodeCopy:
    """A temporary folder with the unpacked code. Files that a worker writes into it are lost when
    the folder is removed, so ``new_file`` finds them for a warning."""

    def __init__(self, folder: Path, archive: bytes) -> None:
        os.makedirs(folder, exist_ok=True)
        with zipfile.ZipFile(io.BytesIO(archive)) as files:
            files.extractall(folder)
        self._names = {
            path: {"__pycache__", *folders, *names}
            for path, folders, names in os.walk(folder)
            if os.path.basename(path) != "__pycache__"
        }

    def new_file(self) -> str | None:
        """Return the name of a file or folder that a worker has added, if there is one."""
        for path, names in self._names.items():
            # A worker may have removed the folder.
            with suppress(OSError):
                if added := set(os.listdir(path)) - names:
                    return min(added)
        return None
