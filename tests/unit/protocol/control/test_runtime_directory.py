"""The private directory of a cluster: one owner for each name, and nothing left behind."""

import fcntl
import os
import resource
import shutil
import socket
import stat
import subprocess
import sys
import threading
from contextlib import suppress
from itertools import count
from pathlib import Path

import pytest

from balancer.protocol.control import runtime_directory
from balancer.protocol.control.runtime_directory import (
    NameTaken,
    RuntimeDirectory,
    control_path,
    path_of,
)

_numbers = count(1)


@pytest.fixture
def name() -> str:
    return f"test-directory-{os.getpid()}-{next(_numbers)}"


def test_the_directory_is_private_and_removed_on_close(name: str) -> None:
    directory = RuntimeDirectory(name)
    assert directory.path == path_of(name)
    assert stat.S_IMODE(directory.path.stat().st_mode) == 0o700
    assert stat.S_IMODE(directory.path.parent.stat().st_mode) == 0o700
    (directory.path / "left.sock").touch()
    directory.close()
    assert not directory.path.exists()


def test_paths_are_short_enough_for_sockets() -> None:
    longest = "n" * 32
    assert len(str(control_path(longest))) < 107
    place, incarnation = 4095, 1_000_000
    assert len(f"{path_of(longest)}/w{place}.{incarnation}") < 107


def test_every_worker_process_gets_its_own_address(name: str) -> None:
    directory = RuntimeDirectory(name)
    addresses = {directory.worker_endpoint(p, i) for p in range(3) for i in range(1, 4)}
    assert len(addresses) == 9
    directory.close()


def test_the_socket_of_a_dead_worker_is_removed_and_may_be_gone_already(name: str) -> None:
    directory = RuntimeDirectory(name)
    endpoint = directory.worker_endpoint(0, 1)
    path = Path(endpoint.removeprefix("ipc://"))
    path.touch()
    for _ in range(2):
        directory.discard(endpoint)
        assert not path.exists()
    directory.close()


def test_a_name_has_one_owner_at_a_time(name: str) -> None:
    first = RuntimeDirectory(name)
    with pytest.raises(NameTaken) as refused:
        RuntimeDirectory(name)
    assert f"'{name}' is running already (pid {os.getpid()})" in str(refused.value)
    first.close()
    RuntimeDirectory(name).close()


def test_a_name_stays_taken_when_the_files_in_its_directory_are_removed(name: str) -> None:
    """As the jobs do that remove old files from /tmp."""
    first = RuntimeDirectory(name)
    for entry in first.path.iterdir():
        entry.unlink()
    with pytest.raises(NameTaken, match="pid unknown"):
        RuntimeDirectory(name)
    first.close()


def test_the_socket_of_a_dead_owner_is_removed(name: str) -> None:
    module = "balancer.protocol.control.runtime_directory"
    code = f"import {module} as module; module.RuntimeDirectory({name!r})"
    subprocess.run([sys.executable, "-c", code], check=True)
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(control_path(name)))
    directory = RuntimeDirectory(name)
    assert not control_path(name).exists()
    directory.close()


def test_a_child_of_a_dead_owner_does_not_keep_the_name(name: str) -> None:
    code = f"""if True:
        import subprocess
        from balancer.protocol.control.runtime_directory import RuntimeDirectory
        RuntimeDirectory({name!r})
        sleep = ["sleep", "1000"]
        print(subprocess.Popen(sleep, stdout=subprocess.DEVNULL, close_fds=False).pid)
    """
    done = subprocess.run(
        [sys.executable, "-c", code], stdout=subprocess.PIPE, check=True, text=True
    )
    child = int(done.stdout)
    try:
        RuntimeDirectory(name).close()
    finally:
        os.kill(child, 9)


def test_a_name_has_one_owner_while_threads_take_and_release_it(name: str) -> None:
    """One cluster ends while the next one begins, over and over: each owner is alone."""
    owners: list[int] = []
    refusals: list[NameTaken] = []

    def take_turns() -> None:
        for _ in range(200):
            try:
                directory = RuntimeDirectory(name)
            except NameTaken as error:
                refusals.append(error)
                continue
            owners.append(1)
            assert len(owners) == 1
            assert directory.path.is_dir()
            owners.pop()
            directory.close()

    errors: list[BaseException] = []

    def run() -> None:
        try:
            take_turns()
        except BaseException as error:
            errors.append(error)

    threads = [threading.Thread(target=run) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert errors == []
    assert len(refusals) < 600
    assert not path_of(name).exists()


@pytest.mark.parametrize("kind", ["a link", "a file"])
def test_a_link_or_file_in_place_of_the_directory_is_refused(
    name: str, tmp_path: Path, kind: str
) -> None:
    RuntimeDirectory(name).close()
    path = path_of(name)
    if kind == "a link":
        path.symlink_to(tmp_path)
    else:
        path.touch()
    with pytest.raises(PermissionError, match="another user, or is not a directory: remove it"):
        RuntimeDirectory(name)
    path.unlink()
    assert list(tmp_path.iterdir()) == []


def test_the_lock_is_on_the_directory(name: str) -> None:
    """Jobs that clean up /tmp leave alone what is locked like this."""
    directory = RuntimeDirectory(name)
    descriptor = os.open(directory.path, os.O_DIRECTORY)
    with pytest.raises(BlockingIOError):
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    os.close(descriptor)
    directory.close()


def test_without_tmp_a_variable_says_where_it_is(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("XDG_RUNTIME_DIR", "/missing")
    assert path_of(name).parents[1] == Path("/tmp")
    monkeypatch.setattr(runtime_directory, "_TMP", "/missing")
    assert path_of(name).parents[1] == tmp_path


@pytest.mark.parametrize(
    ("folder", "message"),
    [
        ("", "give --runtime-dir a writable directory"),
        ("long" * 20, "a directory with a shorter path"),
    ],
    ids=["none", "too long"],
)
def test_a_place_that_cannot_have_sockets_is_refused(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, folder: str, message: str
) -> None:
    (tmp_path / folder).mkdir(exist_ok=True)
    monkeypatch.setenv("TMPDIR", str(tmp_path / folder) if folder else "")
    monkeypatch.delenv("XDG_RUNTIME_DIR", raising=False)
    monkeypatch.setattr(runtime_directory, "_TMP", "/missing")
    with pytest.raises(PermissionError, match=message):
        RuntimeDirectory(name)


def test_a_note_that_cannot_be_written_does_not_fail_the_next_restore(name: str) -> None:
    directory = RuntimeDirectory(name)
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, before[1]))  # writes fail, as on a full disk
    try:
        directory.leave_note(directory.worker_endpoint(0, 1), "text")
        assert not directory.restore()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)
        directory.close()


def test_a_directory_that_takes_the_path_during_a_restore_gets_no_file(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = RuntimeDirectory(name)
    is_at = runtime_directory._is_at

    def replace_after_the_check(descriptor: int, path: Path) -> bool:
        was_ours = is_at(descriptor, path)
        shutil.rmtree(path)
        path.mkdir()
        return was_ours

    with monkeypatch.context() as patch, suppress(PermissionError):
        patch.setattr(runtime_directory, "_is_at", replace_after_the_check)
        directory.restore()
    assert os.listdir(directory.path) == []
    assert directory.restore()
    directory.close()
