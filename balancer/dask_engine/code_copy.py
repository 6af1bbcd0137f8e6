"""One version of the project's code on a Dask machine, in which its workers run."""

import io
import os
import zipfile
from contextlib import suppress
from pathlib import Path


class CodeCopy:
    """A temporary folder with the code. Whatever a worker adds to it is removed with it."""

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
            with suppress(OSError):  # a worker has removed the folder
                if added := set(os.listdir(path)) - names:
                    return min(added)
        return None
