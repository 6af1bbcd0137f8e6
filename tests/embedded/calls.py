"""Functions that tests run in an Executor."""

import atexit
import os
import sys
import threading
import time
from pathlib import Path
from pickle import PickleBuffer

lock = None


def get_pid(_):
    return os.getpid()


def get_lock():
    return threading.Lock()


class Unloadable:
    """Pickles well, but cannot be unpickled."""

    def __reduce__(self):
        return refuse, (3,)


class Guarded:
    """Takes its own lock while it is pickled."""

    def __init__(self):
        self.lock = threading.Lock()

    def __getstate__(self):
        if not self.lock.acquire(timeout=60):
            raise TimeoutError("another thread has the lock")
        self.lock.release()
        return {}

    def __setstate__(self, state):
        self.lock = threading.Lock()


class Array:
    """Pickles its memory as NumPy does."""

    def __init__(self, data):
        self.data = memoryview(data)

    def __reduce_ex__(self, protocol):
        return Array, (PickleBuffer(self.data),)


def double(number, _=None):
    return 2 * number


def refuse(number):
    raise ValueError(f"not {number}")


def set_lock(shared_lock):
    global lock
    lock = shared_lock


def is_locked():
    is_free = lock.acquire(block=False)
    if is_free:
        lock.release()
    return not is_free


def crash(_=None):
    os.abort()


def leave(code):
    os._exit(code)


def hang():
    time.sleep(600)


def crash_once(marker: Path):
    try:
        marker.touch(exist_ok=False)
    except FileExistsError:
        return "survived"
    os.abort()


def append_or_crash(runs: Path, number):
    with runs.open("a") as file:
        file.write(f"{number}\n")
    if number % 500 == 499:
        os.abort()
    return number


def append_and_fork(runs: Path, number):
    """Appends the number. Call 50 also returns in a child, and call 150 exits in one."""
    with runs.open("a") as file:
        file.write(f"{number}\n")
    if number in (50, 150):
        child = os.fork()
        if child:
            os.waitpid(child, 0)
        elif number == 150:
            sys.exit(0)
    return number


def wait_for(path: Path):
    while not path.exists():
        time.sleep(0.01)


def append_and_wait(runs: Path, release: Path):
    with runs.open("a") as file:
        file.write("run\n")
    wait_for(release)


def exit_after(path: Path):
    wait_for(path)
    sys.exit(1)


def meet(folder: Path):
    """Wait until two processes have called this, and return the id of this one."""
    (folder / str(os.getpid())).touch()
    while len([*folder.iterdir()]) < 2:
        time.sleep(0.01)
    return os.getpid()


def fail_together(folder: Path):
    meet(folder)
    raise ValueError("no model")


def fail_and_log_late(log: Path):
    """Write the log at the exit, as the thread of a queue may do."""
    atexit.register(log.write_text, "failed")
    atexit.register(time.sleep, 0.1)
    raise ValueError("no model")


def has_imported(module):
    return module in sys.modules


class PaymentError(Exception):
    """Pickles well, but cannot be loaded: its arguments are not those of its constructor."""

    def __init__(self, code, text):
        super().__init__(f"{code}: {text}")


def fail_to_pay():
    raise PaymentError(402, "no money")


def make_local():
    def local():
        return 1

    return local
