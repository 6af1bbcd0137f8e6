"""Which files travel to an engine's machines."""

import io
import os
import zipfile

import pytest

from balancer.config.cluster import Config
from balancer.launcher.dask.project_code import CODE_BYTES_MAX, pack


def test_only_the_python_files_of_the_project_are_packed(tmp_path, monkeypatch):
    packed = {"jobs.py", "src/shop/prices.py"}
    for name in (*packed, "cluster.key", ".git/hook.py", "env/pyvenv.cfg", "env/bin/tool.py"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.setenv("PYTHONPATH", f"src:{tmp_path.parent}")
    version = pack(Config(), tmp_path)
    assert set(zipfile.ZipFile(io.BytesIO(version.archive)).namelist()) == packed
    assert version.import_path == [".", "src"]


def test_too_much_code_is_refused(tmp_path):
    (tmp_path / "large.py").touch()
    os.truncate(tmp_path / "large.py", CODE_BYTES_MAX + 1)
    with pytest.raises(ValueError, match="holds only the project"):
        pack(Config(), tmp_path)
