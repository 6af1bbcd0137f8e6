"""Run a command while the recorder is installed in this virtual environment."""

import shutil
import subprocess
import sysconfig
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

MODULE = "_record_reached"
"""The recorder's name in site-packages."""


def record(project: Path, log: Path, command: list[str]) -> int:
    """Run the command, and add the functions that it reaches to the log. Return its exit code."""
    with tempfile.TemporaryDirectory(prefix="reached-", ignore_cleanup_errors=True) as folder:
        records = Path(folder)
        records.chmod(0o1777)  # some tests run processes as other users
        with _installed_recorder(project, records):
            exit_code = subprocess.call(command)
        with log.open("a", encoding="utf-8") as file:
            file.writelines(sorted(f"{one.name}\n" for one in records.iterdir()))
    return exit_code


@contextmanager
def _installed_recorder(project: Path, records: Path) -> Iterator[None]:
    """Start the recorder in each new Python of this environment, except with ``python -S``. The
    .pth file holds the settings, because a process may get no environment variables."""
    packages = Path(sysconfig.get_path("purelib"))
    module, hook = packages / f"{MODULE}.py", packages / f"{MODULE}.pth"
    try:
        shutil.copy(Path(__file__).with_name("recorder.py"), module)
        hook.write_text(f"import {MODULE}; {MODULE}.start({str(project)!a}, {str(records)!a})\n")
        yield
    finally:
        hook.unlink(missing_ok=True)
        module.unlink(missing_ok=True)
