"""Handlers that the tests of the workers run in real worker processes.

Modules that are slow to import are imported where they are used, because each worker pays for them.
"""

import argparse
import builtins
import gc
import importlib
import itertools
import os
import select
import signal
import sys
import time
import weakref
from collections.abc import Callable
from pathlib import Path
from typing import Any

import balancer
from balancer import BadRequest, Decline, errors
from balancer.protocol.wire.reply import Reply

NOT_CALLABLE = 1


def reply_with(request: Any) -> Any:
    """Whatever the request names; the values that Python knows and msgpack does not, too."""
    values: dict[str, Any] = {
        "None": None,
        "''": "",
        "b''": b"",
        "0": 0,
        "False": False,
        "[]": [],
        "{}": {},
        "a range": range(1),
        "a big int": 2**64,
        "a lone surrogate": "\ud800",
        "1 MB": b"x" * 1_000_000,
    }
    if request == "a long failure":
        return Unpackable(a=1)
    if request == "a failure":
        return UnpackableOnce()
    if request == "nested":
        return nested(2000)
    return values[request]


def nested(depth: int) -> list[Any]:
    value: list[Any] = []
    for _ in range(depth):
        value = [value]
    return value


ARGUMENTS = list(sys.argv)


def arguments(request: Any) -> list[str]:
    """The command line as it was when this module was imported."""
    return ARGUMENTS


def note(request: Any) -> None:
    """Write the request down, unless it is ``"decline"``."""
    if request == "decline":
        raise Decline
    print(request, file=sys.stderr, flush=True)


class NoteTogether:
    def batch(self, requests: list[Any]) -> None:
        for request in requests:
            note(request)


def decline(request: Any) -> Any:
    raise Decline


class Unpackable(dict[str, int]):
    def items(self) -> Any:
        raise LookupError("\N{GRINNING FACE}" * 2000)


class UnpackableOnce(dict[str, int]):
    def __init__(self) -> None:
        self._has_failed = False
        super().__init__(a=1)

    def items(self) -> Any:
        if self._has_failed:
            return super().items()
        self._has_failed = True
        raise LookupError("once")


class Raising(dict[str, int]):
    """Raises an error when it is packed."""

    def __init__(self, error: BaseException) -> None:
        super().__init__(a=1)
        self._error = error

    def items(self) -> Any:
        raise self._error


class Curious(Exception):
    def __str__(self) -> str:
        return f"about {balancer.current().id}"


class Awkward(Exception):
    def __str__(self) -> str:
        raise RuntimeError("no words")


class AwkwardExit(Exception):
    def __str__(self) -> str:
        sys.exit("no words")


class Passing(Exception):
    """Passes unknown attributes on to a response that does not have them."""

    def __getattr__(self, name: str) -> Any:
        return {"code": 404}[name]


class BrokenLog:
    """Takes the place of stderr, but cannot write."""

    def write(self, text: str) -> None:
        raise RuntimeError("no log")


ENDS: dict[str, Callable[[], object]] = {
    "sys.exit()": lambda: sys.exit(),
    "sys.exit(0)": lambda: sys.exit(0),
    "sys.exit('full')": lambda: sys.exit("full"),
    "quit()": lambda: builtins.quit(),
    "argparse": lambda: argparse.ArgumentParser("tool").parse_args(["--no-such"]),
    "KeyboardInterrupt": lambda: throw(KeyboardInterrupt()),
    "GeneratorExit": lambda: throw(GeneratorExit()),
    "CancelledError": lambda: throw(importlib.import_module("asyncio").CancelledError()),
    "AwkwardExit": lambda: throw(AwkwardExit()),
}
"""What ends a program in user code, by a name."""


def throw(error: BaseException) -> None:
    raise error


def end(request: Any) -> Any:
    """Do what the request names, or return what does it when it is packed."""
    if request.startswith("packed "):
        try:
            ENDS[request.removeprefix("packed ")]()
        except BaseException as error:
            return Raising(error)
    return ENDS[request]()


def exit_in_child(request: Any) -> int:
    """Fork a child that ends with sys.exit(): its exit code."""
    child = os.fork()
    if not child:
        sys.exit(7)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def fail(request: Any) -> Any:
    """Raise what the request names."""
    match request:
        case "long":
            raise ValueError("\N{GRINNING FACE}" * 25_000)
        case "awkward":
            raise Awkward
        case "curious":
            raise Curious
        case "passing":
            raise Passing("no such user")
        case "surrogate":
            raise ValueError("\ud800")
        case "recursion":
            return fail(request)
        case "SystemExit":
            sys.exit(7)
        case "KeyboardInterrupt":
            raise KeyboardInterrupt
        case "BaseException":
            raise BaseException("the end")
    raise ValueError("no good")


def about(request: Any) -> Any:
    current = balancer.current()
    return [current.id, current.attempt, current.remaining_s()]


def hold() -> None:
    """Say on stderr that it began, and wait until the test writes a byte to stdin."""
    print("began", file=sys.stderr, flush=True)
    select.select([0], [], [])  # unlike read(), it lets Python's signal handlers run
    os.read(0, 1)


def hold_then_1_mb(request: Any) -> bytes:
    hold()
    return b"x" * 1_000_000


def sleep(request: float) -> str:
    time.sleep(request)
    return "slept"


def read_in_c(request: Any) -> int:
    """What the C library's read() returns, -1 if a signal broke into it."""
    import ctypes

    print("began", file=sys.stderr, flush=True)
    return int(ctypes.CDLL(None).read(0, ctypes.create_string_buffer(1), 1))


def listen_to_sigusr1(request: Any) -> str:
    signal.signal(signal.SIGUSR1, lambda *_: print("heard", file=sys.stderr, flush=True))
    return "listening"


def start_child(request: Any) -> int:
    import subprocess

    return subprocess.Popen(["sleep", "1000"]).pid


def start_in_shell(request: Any) -> int:
    """A child that inherits every descriptor that may be inherited."""
    return os.system("sleep 1000 &")


class Diary:
    """Writes down what happens to it, in the file that the environment names."""

    def __init__(self) -> None:
        self._write("init")

    def setup(self) -> None:
        self._write("setup")

    def __call__(self, request: str) -> str:
        self._write(request)
        return request

    def close(self) -> None:
        self._write("close")

    @staticmethod
    def static(request: Any) -> Any:
        return {"static": request}

    def _write(self, line: str) -> None:
        with Path(os.environ["DIARY"]).open("a") as file:
            file.write(line + "\n")


class Garbage:
    """Tells whether anything is frozen, and whether garbage of ``setup()`` and new garbage stay."""

    def setup(self) -> None:
        self._old = self._make_garbage()

    def __call__(self, request: Any) -> list[bool]:
        new = self._make_garbage()
        kept: list[list[Any]] = []
        while new() is not None and len(kept) < 2_000_000:
            kept += [[] for _ in range(1000)]  # enough of them set the collector off
        return [gc.get_freeze_count() > 0, self._old() is not None, new() is not None]

    @staticmethod
    def _make_garbage() -> weakref.ref[Any]:
        unreachable = Awkward()
        unreachable.__cause__ = unreachable
        return weakref.ref(unreachable)


class CloseFails:
    def __call__(self, request: Any) -> bytes:
        hold()
        return b"x" * 30_000_000

    def close(self) -> None:
        raise OSError("too late")


class SlowStart:
    def setup(self) -> None:
        hold()

    def __call__(self, request: Any) -> Any:
        return request


class ForksInSetup:
    """Ends with SIGTERM what ``setup()`` has forked, which is in C code; how that ended."""

    def setup(self) -> None:
        ready, tell = os.pipe()
        self._child = os.fork()
        if not self._child:
            os.write(tell, b"!")
            all(itertools.repeat(True))
        os.read(ready, 1)

    def __call__(self, request: Any) -> int:
        os.kill(self._child, signal.SIGTERM)
        return os.waitstatus_to_exitcode(os.waitpid(self._child, 0)[1])


class ExecutesInSetup:
    """The same with another program."""

    def setup(self) -> None:
        import subprocess

        self._child = subprocess.Popen(["sleep", "1000"])

    def __call__(self, request: Any) -> int:
        self._child.terminate()
        return self._child.wait()


class SetupFails:
    def setup(self) -> None:
        raise OSError("no model file")

    def __call__(self, request: Any) -> Any:
        return request


class SetupFailsAtLength:
    def setup(self) -> None:
        fail("long")

    def __call__(self, request: Any) -> Any:
        return request


class NotCallable:
    pass


def close_stderr_and_fail(request: Any) -> None:
    sys.stderr.close()
    raise ValueError("in silence")


def replace_stderr_and_fail(request: Any) -> None:
    sys.stderr = BrokenLog()  # type: ignore[assignment]
    raise ValueError("in silence")


def fork_and_return(request: Any) -> int:
    """The child's number, from the parent; the child returns as well."""
    return os.fork()


def fork_in_c_and_return(request: Any) -> int:
    """As ``fork_and_return``, and Python is not told."""
    import ctypes

    return int(ctypes.CDLL(None).fork())


# --- handlers that take whole batches -------------------------------------------------------------


class ExitInChildTogether:
    def batch(self, requests: list[Any]) -> list[int]:
        return [exit_in_child(request) for request in requests]


class Together:
    """Answers each request with it and the length of its batch; does with all what the first
    names."""

    def batch(self, requests: list[Any]) -> Any:
        if not isinstance(requests[0], str):
            return [[request, len(requests)] for request in requests]
        match requests[0]:
            case "one too few":
                return requests[1:]
            case "take all out":
                answers = [request.upper() for request in requests]
                requests.clear()
                return answers
            case "reply_with":
                return [None, *[reply_with(name) for name in requests[1:]]]
            case "a tuple":
                return tuple(requests)
            case "a generator":
                return (request for request in requests)
            case "a dict":
                return dict.fromkeys(requests)
            case "decline":
                raise Decline
            case "about":
                return [about(None)] * len(requests)
            case "fork":
                return [fork_and_return(None)] * len(requests)
        return [fail(requests[0])]


class TogetherOnly(Together):
    """With a ``__call__`` that nobody calls, for it has ``batch``."""

    def __call__(self, request: Any) -> Any:
        raise AssertionError


class TogetherStatic:
    @staticmethod
    def batch(requests: list[Any]) -> list[Any]:
        return requests


class TogetherOfClass:
    @classmethod
    def batch(cls, requests: list[Any]) -> list[Any]:
        return [cls.__name__ for _ in requests]


TOGETHER = Together()


class OneByOneWithSize:
    """``batch`` is no method here: this is called as any other handler is."""

    batch = 32

    def __call__(self, request: Any) -> Any:
        return request


class SlowToFail:
    """Fails after 0.05 s for several requests, and for ``"x"``."""

    def batch(self, requests: list[Any]) -> list[Any]:
        if len(requests) > 1:
            time.sleep(0.05)
        if "x" in requests:
            raise ValueError("no good")
        return requests


class ChangesRequests:
    """Adds 1 to each request, and can do that for one at a time."""

    def batch(self, requests: list[list[Any]]) -> list[Any]:
        for request in requests:
            request.append(1)
        if len(requests) > 1:
            raise ValueError("one at a time")
        return requests


class CountsForks:
    """Forks in a batch of several, of which both processes fail; alone it says the request."""

    def batch(self, requests: list[str]) -> list[int]:
        if len(requests) > 1:
            os.fork()
            raise ValueError("one at a time")
        print(requests[0], file=sys.stderr, flush=True)
        return [0]


class BatchOfTwo:
    def batch(self, requests: list[Any], size: int) -> list[Any]:
        return requests


class BatchOfNone:
    def batch(self) -> list[Any]:
        return []

    def __call__(self, request: Any) -> Any:
        return request


def terminate_a_child(request: Any) -> int:
    """What multiprocessing's terminate() does to a child that was forked: how it ended."""
    ready, tell = os.pipe()
    child = os.fork()
    if not child:
        os.write(tell, b"!")  # what comes before is forgotten by Python in the child
        time.sleep(1000)
        os._exit(0)
    os.read(ready, 1)
    os.close(ready)
    os.close(tell)
    os.kill(child, signal.SIGTERM)
    _, status = os.waitpid(child, 0)
    return os.waitstatus_to_exitcode(status)


def interrupt_children(request: Any) -> list[int]:
    """Send SIGINT to a program and to a forked child: how both ended. The child ends with 1 after
    KeyboardInterrupt, which it prints."""
    import multiprocessing
    import subprocess

    program = subprocess.Popen(["sleep", "1000"])
    program.send_signal(signal.SIGINT)
    child = multiprocessing.get_context("fork").Process(target=signal.raise_signal, args=(2,))
    child.start()
    child.join()
    return [program.wait(), child.exitcode or 0]


def name_temp_dir(request: Any) -> str:
    return str(balancer.current().temp_dir)


def fork_and_say_so(request: Any) -> int:
    """The parent says what it was asked for; the child comes back in silence."""
    child = os.fork()
    print(request if child else "", file=sys.stderr, flush=True)
    return child


def take_over(request: Any) -> str:
    """Take for its own what a worker could wait by: sockets, poll and the signals' wake-up."""
    import socket

    socket.socket = select.poll = None  # type: ignore[assignment, misc]
    signal.set_wakeup_fd(-1)
    return "taken"


def say(request: Any) -> str:
    """Write the request on stderr, so that a test can see in which order they come."""
    if request == "hold":
        hold()
    else:
        print(request, file=sys.stderr, flush=True)
    return "said"


def check_size(request: Any) -> Any:
    if request == "ask another cluster":
        raise errors.BadRequest(Reply(400, error="not yours"))
    if "size" not in request:
        raise BadRequest("size is missing")
    return request["size"]


class CheckSizes:
    def batch(self, requests: list[Any]) -> list[Any]:
        return [check_size(request) for request in requests]


class Inverses:
    def batch(self, numbers: list[int]) -> list[float]:
        assert len(numbers) < 4, "out of memory"
        return [1 / number for number in numbers]
