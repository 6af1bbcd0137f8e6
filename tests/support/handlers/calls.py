"""Functions that tests run in an Executor."""

import atexit
import os
import signal
import sys
import threading
import time
from dataclasses import dataclass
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


def append(runs: Path, number):
    with runs.open("a") as file:
        file.write(f"{number}\n")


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


def wait_for(path: Path, _=None):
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
    """Its ``args`` are not the arguments of its constructor."""

    def __init__(self, code, text):
        super().__init__(f"{code}: {text}")
        self.code = code


class CodeError(Exception):
    """Its constructor accepts its ``args``, and would change the text."""

    def __init__(self, code):
        super().__init__(f"code {code}")


@dataclass(frozen=True, slots=True)
class FrozenError(Exception):
    item: str
    code: int


class DiskError(OSError):
    def __init__(self, path):
        super().__init__(28, "No space left", path)


class ReducedError(Exception):
    def __reduce__(self):
        return ReducedError, self.args, {"is_rebuilt": True}


def raise_new(create):
    raise create()


def fail_with_lock():
    error = KeyError("held")
    error.lock = threading.Lock()
    raise error


def save_on_sigterm(folder: Path):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("saved"))
    (folder / "begun").touch()
    hang()


def fail_if(path: Path):
    if path.exists():
        raise ValueError("no database")


def write_first(array):
    array[0] += 1
    return float(array[0]), str(getattr(array, "filename", None))
