"""Handlers that start programs, write files and use memory, and then end badly."""

import itertools
import mmap
import os
import signal
import subprocess
import tempfile
import threading
import time
from contextlib import contextmanager, suppress
from pathlib import Path

from balancer import current, replace_worker, task

MIB = 1 << 20
SLEEP = "echo $$ >> $0; exec sleep 600"
"""A script that adds its pid to the file that it is given."""
PROGRAMS = 5
MODEL = b"m" * (int(os.environ.get("MODEL_MIB", "0")) * MIB)


def start_programs(folder):
    """Start one program in each way of leaving a worker. The file ``pids`` lists them."""
    pids = Path(folder, "pids")
    pids.touch()
    script = ["/bin/sh", "-c", SLEEP, str(pids)]
    subprocess.Popen(script)
    subprocess.Popen(script, process_group=0)
    subprocess.Popen(script, start_new_session=True, env={})
    subprocess.run(["/bin/sh", "-c", '"$@" &', "-", *script], start_new_session=True, check=True)
    frozen = subprocess.Popen(script, start_new_session=True)
    while len(pids.read_text().split()) < PROGRAMS:
        time.sleep(0.005)
    frozen.send_signal(signal.SIGSTOP)


def write_temp_file(folder):
    (current().temp_dir / "input").touch()
    with open(f"{folder}/temp_dirs", "a") as file:
        print(current().temp_dir, file=file)


@contextmanager
def working(folder):
    """Leave the file ``begun`` at the start, and ``unwound`` at the end."""
    write_temp_file(folder)
    try:
        Path(folder, "begun").write_text(str(os.getpid()))
        yield
    finally:
        Path(folder, "unwound").touch()


class Upload:
    """Holds a file that only the garbage collector removes."""

    def __init__(self, folder):
        self.file = tempfile.NamedTemporaryFile(dir=folder, suffix=".upload")  # noqa: SIM115
        self.cycle = self


def read_from_program(folder):
    """Wait for a grandchild, and leave the file ``went on`` when it has ended."""
    subprocess.run(
        ["sh", "-c", '"$@"; true', "-", "sh", "-c", SLEEP, f"{folder}/pids"], check=False
    )
    Path(folder, "went on").touch()


def watch_worker(folder):
    """Start a program that acts on the worker's death, as the tracker of shared memory does."""
    script = 'echo $$ >> pids; read line; : > "went on"'
    program = subprocess.Popen(
        ["sh", "-c", script], cwd=folder, stdin=subprocess.PIPE, start_new_session=True
    )
    program.wait()


def hang(how):
    if how == "in C":
        all(itertools.repeat(True))
    elif how == "in os.system":
        os.system("sleep 600")
    elif how == "in Popen":
        with subprocess.Popen(["sleep", "600"]) as program:
            program.wait()
    elif how == "and answer":
        with suppress(BaseException):
            time.sleep(600)
        return
    elif how == "in finally":
        try:
            time.sleep(600)
        finally:
            time.sleep(600)
    while True:
        with suppress(BaseException if how == "in a bare except" else Exception):
            time.sleep(600)


def grow(mib):
    """Take memory at 1 GB a second, and return it."""
    blocks, began_at = [], time.monotonic()
    for number in range(mib // 10):
        blocks.append(b"x" * (10 * MIB))
        time.sleep(max(0, began_at + number * 10 * MIB / 1e9 - time.monotonic()))
    return blocks


def is_running(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


class Jobs:
    def close(self):
        if os.environ.get("CLOSE_FAILS"):
            raise RuntimeError("close() fails")

    @task
    def wait_for_programs(self, folder):
        start_programs(folder)
        try:
            Path(folder, "begun").write_text(str(os.getpid()))
            os.wait()
            Path(folder, "went on").touch()
        finally:
            running = [*filter(is_running, Path(folder, "pids").read_text().split())]
            subprocess.run(["sleep", "0.02"], check=True)
            Path(folder, "unwound").write_text(f"running: {running}")

    @task
    def use_temp_dir_in_fork(self, is_made):
        if is_made:
            current().temp_dir.touch()
        reading_end, writing_end = os.pipe()
        if os.fork() == 0:
            try:
                os.write(writing_end, bytes(current().temp_dir))
            except RuntimeError as error:
                os.write(writing_end, str(error).encode())
            os._exit(0)
        os.wait()
        os.close(writing_end)
        with open(reading_end) as pipe:
            return pipe.read()

    @task
    def pid(self, request):
        return os.getpid()

    @task
    def end_with_programs(self, folder, how):
        start_programs(folder)
        write_temp_file(folder)
        Path(folder, "begun").write_text(str(os.getpid()))
        if how == "replace":
            replace_worker()
        elif how == "exit":
            os._exit(0)
        elif how == "crash":
            os.kill(os.getpid(), signal.SIGSEGV)
        elif how == "hang":
            time.sleep(600)
        return os.getpid()

    @task
    def hang(self, folder, how):
        _upload = Upload(folder)
        if how == "beside a JVM":
            signal.signal(signal.SIGRTMAX - 2, lambda *_: None)
        with working(folder):
            hang(how)
        return "too late"

    @task(try_timeout=1, retries=0)
    def hang_without_retries(self, folder):
        with working(folder):
            hang("")

    @task(try_timeout=1)
    def hang_once(self, folder):
        if current().attempt > 1:
            return Path(folder, "input").read_text()
        try:
            time.sleep(600)
        finally:
            Path(folder, "input").unlink()

    @task
    def hang_at_first(self, folder):
        if current().attempt == 1:
            with working(folder):
                hang("")
        return "done"

    @task
    def hang_at_first_in_stream(self, folder):
        yield self.hang_at_first(folder)

    @task
    def hang_beside_threads(self, folder):
        (pids := Path(folder, "pids")).touch()
        for target in (read_from_program, watch_worker):
            threading.Thread(target=target, args=(folder,)).start()
        while len(pids.read_text().split()) < 2:
            time.sleep(0.005)
        try:
            Path(folder, "begun").write_text(str(os.getpid()))
            hang("in Popen")
        finally:
            running = [*filter(is_running, pids.read_text().split())]
            Path(folder, "unwound").write_text(f"{len(running)} running")

    @task
    def list_temp_dir(self, folder):
        before = os.listdir(current().temp_dir)
        write_temp_file(folder)
        return [before, os.listdir(current().temp_dir)]

    @task
    def stream_temp_dir(self, folder):
        write_temp_file(folder)
        for _ in range(2):
            yield os.listdir(current().temp_dir)

    @task
    def use_memory(self, folder, how):
        with working(folder):
            if how == "in a program":
                subprocess.run(["sh", "-c", "head -c 600000000 /dev/zero | tail"], check=False)
            elif how == "in a shared mapping":
                kept = mmap.mmap(-1, 300 * MIB)
                kept[:: mmap.PAGESIZE] = bytes(len(kept) // mmap.PAGESIZE)
            else:
                kept = grow(600 if how == "itself" else 60)
                if os.fork() == 0:
                    kept += grow(80)
                    time.sleep(600)
            time.sleep(600)

    @task
    def share_memory(self, folder):
        """Use 60 MiB in four processes, and map a file of 200 MiB, for several checks."""
        kept = grow(60)
        with open(f"{folder}/large", "w+b") as file:
            file.truncate(200 * MIB)
            mapped = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
        sum(mapped[:: mmap.PAGESIZE])
        for _ in range(3):
            if os.fork() == 0:
                time.sleep(0.6)
                os._exit(0)
        for _ in range(3):
            os.wait()
        return os.getpid() if kept else None


def wsgi(environ, start_response):
    _upload = Upload(environ["QUERY_STRING"])
    with working(environ["QUERY_STRING"]):
        if environ["PATH_INFO"] == "/hang":
            hang("")
    start_response("200 OK", [])
    return [b"ok"]
