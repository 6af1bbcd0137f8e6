"""Pack the project's Python files for other machines."""

import io
import os
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from balancer.config.cluster import Config

CODE_BYTES_MAX = 32 * 1024 * 1024
FOLDERS_MAX = 20_000
_FIX = "start the cluster in a directory that holds only the project"
_SKIPPED = {"__pycache__", "node_modules", "site-packages"}
_ENVIRONMENT_MARKS = {"pyvenv.cfg", "conda-meta"}
_THIS_PACKAGE = Path(__file__).resolve().parents[2]


@dataclass(frozen=True, eq=False)
class ProjectVersion:
    """One snapshot of the configuration and the project's code, for our workers on Dask."""

    config: Config
    archive: bytes
    import_path: list[str]
    """The folders inside the archive that workers put on their import path."""
    id: str = field(default_factory=lambda: os.urandom(4).hex())


def pack(config: Config, directory: str) -> ProjectVersion:
    """Zip the Python files in the directory, to send them to the Dask machines. Hidden files,
    virtual environments and installed packages are left out. Raise ValueError if the project is too
    large, and OSError if a file cannot be read.
    """
    root = Path(directory).resolve()
    packed = io.BytesIO()
    size_bytes = 0
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED, strict_timestamps=False) as archive:
        for path in _python_files(root):
            size_bytes += path.stat().st_size
            if size_bytes > CODE_BYTES_MAX:
                raise ValueError(f"{root} has over {CODE_BYTES_MAX >> 20} MiB of code: {_FIX}")
            archive.write(path, path.relative_to(root))
    named = [(root / one).resolve() for one in os.environ.get("PYTHONPATH", "").split(os.pathsep)]
    inside = [str(one.relative_to(root)) for one in named if root in one.parents]
    return ProjectVersion(config, packed.getvalue(), [os.curdir, *inside])


def _python_files(root: Path) -> Iterator[Path]:
    for number, (folder, folders, files) in enumerate(os.walk(root)):
        if number >= FOLDERS_MAX:
            raise ValueError(f"{root} has over {FOLDERS_MAX} folders: {_FIX}")
        is_environment = number > 0 and not _ENVIRONMENT_MARKS.isdisjoint([*folders, *files])
        if is_environment or Path(folder) == _THIS_PACKAGE:
            folders.clear()
            continue
        folders[:] = [one for one in folders if one not in _SKIPPED and not one.startswith(".")]
        paths = (Path(folder, one) for one in files if one.endswith(".py") and one[0] != ".")
        yield from filter(Path.is_file, paths)
