"""Small programs that must give the same result on ``Executor`` and on ``ProcessPoolExecutor``.

``python standard_programs.py POOL METHOD GROUP`` runs the programs of one group in their order.
Each program runs in a folder of its name and leaves its result there. Every new worker imports this
file, so only cheap modules are imported at the top.
"""

import atexit
import multiprocessing
import multiprocessing.util
import os
import signal
import socket
import sys
import time
import traceback
import warnings
from concurrent.futures.process import BrokenProcessPool, ProcessPoolExecutor
from pathlib import Path

PATIENCE_S = 60.0
PROGRAMS = {}
"""For each name: the function, its group, and the expected result for each start method."""

UNSTATED = object()
"""An expected result that depends on the version of Python. The two pools must still agree."""

state = {}
"""What an initializer keeps for the calls of its worker."""


def program(expected, *, group="plain", **by_method):
    """Add a program to the table. A keyword names a start method with another expected result."""

    def add(function):
        results = dict.fromkeys(["spawn", "forkserver", "fork"], expected) | by_method
        PROGRAMS[function.__name__] = (function, group, results)
        return function

    return add


def context():
    return multiprocessing.get_context(sys.argv[2])


def new_pool(workers=1, **options):
    if sys.argv[1] == "standard":
        return ProcessPoolExecutor(workers, context(), **options)
    from balancer import Executor

    return Executor(workers, context(), **options)


def call(pool, function, *arguments):
    return pool.submit(function, *arguments).result(PATIENCE_S)


def call_in_new_pool(function, *arguments):
    with new_pool() as pool:
        return call(pool, function, *arguments)


def wait_for(path):
    give_up_at = time.monotonic() + PATIENCE_S
    while not os.path.exists(path):
        if time.monotonic() > give_up_at:
            raise TimeoutError(f"no file {path}")
        time.sleep(0.005)


def note(text, path="notes"):
    with open(path, "a") as file:
        print(text, file=file)


def notes(path="notes"):
    return Path(path).read_text().splitlines() if os.path.exists(path) else []


def keep(*values):
    state["kept"] = values


def hold(folder="."):
    """Create the file "begun", wait for the file "gate", and note how the call ended."""
    try:
        Path(folder, "begun").touch()
        wait_for(Path(folder, "gate"))
        note("returned", Path(folder, "notes"))
    finally:
        note("finally", Path(folder, "notes"))


# The worker as a process


def identity():
    state["kept"][0].wait(PATIENCE_S)
    process = multiprocessing.current_process()
    return process._identity, process.name, process.daemon


@program(
    [((1,), "SpawnProcess-1", False), ((2,), "SpawnProcess-2", False)],
    forkserver=[((1,), "ForkServerProcess-1", False), ((2,), "ForkServerProcess-2", False)],
    fork=[((1,), "ForkProcess-1", False), ((2,), "ForkProcess-2", False)],
)
def identities_and_names():  # the first of its group, because the numbers count all children
    with new_pool(2, initializer=keep, initargs=(context().Barrier(2),)) as pool:
        futures = [pool.submit(identity), pool.submit(identity)]
        return sorted(future.result(PATIENCE_S) for future in futures)


def relations():
    parent = multiprocessing.parent_process()
    return os.getpid(), parent.pid, parent.name, parent.is_alive(), os.getpgrp(), os.getsid(0)


@program(
    {
        "parent": (True, "MainProcess", True),
        "same group and session": True,
        "an active child": True,
        "children afterwards": [],
    }
)
def parent_and_process_group():
    with new_pool() as pool:
        pid, parent_pid, name, is_alive, group, session = call(pool, relations)
        children = [child.pid for child in multiprocessing.active_children()]
    return {
        "parent": (parent_pid == os.getpid(), name, is_alive),
        "same group and session": (group, session) == (os.getpgrp(), os.getsid(0)),
        "an active child": children == [pid],
        "children afterwards": multiprocessing.active_children(),
    }


def surroundings():
    return sys.argv[4:], sys.path, Path.cwd().name, os.environ.get("FLAVOUR"), state.get("filled")


@program(
    (["--late"], True, "inner", "mint", None),
    forkserver=(["--late"], True, "inner", None, None),  # the server is older than the variable
    fork=(["--late"], True, "inner", "mint", [3, 5]),
)
def arguments_path_folder_environment_and_globals():
    with new_pool() as pool:  # no worker starts before the first call
        sys.argv.append("--late")
        sys.path.append(os.path.abspath("plugins"))
        os.mkdir("inner")
        os.chdir("inner")
        os.environ["FLAVOUR"] = "mint"
        state["filled"] = [3, 5]
        arguments, path, *others = call(pool, surroundings)
    return arguments, path == sys.path, *others


def power_in_child(connection):
    connection.send((2**9, len(multiprocessing.current_process()._identity)))


def use_children(method):
    inner = multiprocessing.get_context(method)
    reader, writer = inner.Pipe(duplex=False)
    child = inner.Process(target=power_in_child, args=(writer,))
    child.start()
    child.join(PATIENCE_S)
    writer.close()
    with new_pool() as pool:
        return reader.recv(), child.exitcode, call(pool, pow, 3, 4)


@program(((512, 2), 0, 81))
def worker_with_a_child_and_a_pool():
    return call_in_new_pool(use_children, sys.argv[2])


# The end of a worker


def prepare_exit():
    state["file"] = open("rows", "w")  # noqa: SIM115
    atexit.register(note, "atexit", "atexit")
    multiprocessing.util.Finalize(None, note, ("second",), exitpriority=1)
    multiprocessing.util.Finalize(None, note, ("first",), exitpriority=2)


def write_row(row):
    print(row, file=state["file"])


@program(
    {"Finalize": ["first", "second"], "atexit": ["atexit"], "rows": ["oak", "elm"], "code": [0]},
    forkserver=UNSTATED,
    fork=UNSTATED,
)
def exit_functions_and_open_files():
    with new_pool(initializer=prepare_exit) as pool:
        list(pool.map(write_row, ["oak", "elm"], timeout=PATIENCE_S))
        workers = list(pool._processes.values())
    assert notes() == ["first", "second"], notes()
    return {
        "Finalize": notes(),
        "atexit": notes("atexit"),
        "rows": notes("rows"),
        "code": [worker.exitcode for worker in workers],
    }


@program((True, -signal.SIGTERM.value, []))
def terminate_a_running_worker():
    with new_pool() as pool:
        future = pool.submit(hold)
        wait_for("begun")
        [worker] = pool._processes.values()
        worker.terminate()
        error = future.exception(PATIENCE_S)
    return isinstance(error, BrokenProcessPool), worker.exitcode, notes()


def pid_and_folder():
    return os.getpid(), Path.cwd().name


@program((2, {"later"}), fork="refused")
def new_workers_after_the_first_folder_is_removed():
    home = Path.cwd()
    os.mkdir("first")
    os.mkdir("later")
    os.chdir("first")
    try:
        pool = new_pool(max_tasks_per_child=1)
    except ValueError:
        return "refused"
    with pool:
        future = pool.submit(hold, home)
        wait_for(home / "begun")
        os.chdir(home / "later")
        os.rmdir(home / "first")
        (home / "gate").touch()
        future.result(PATIENCE_S)
        pids, folders = zip(*(call(pool, pid_and_folder) for _ in range(2)), strict=True)
    return len(set(pids)), set(folders)


# Values


def use_shared(index):
    value, array, lock, queue, event, mapping = state["kept"]
    with lock:
        value.value += index
    array[index] = index / 2
    queue.put(index * 11)
    mapping[index] = event.wait(PATIENCE_S)


@program((6, [0.0, 0.5, 1.0, 1.5], [0, 11, 22, 33], dict.fromkeys(range(4), True)))
def shared_objects_in_initargs():
    make = context()
    value, array, queue, event = make.Value("i"), make.Array("d", 4), make.Queue(), make.Event()
    with make.Manager() as manager:
        mapping = manager.dict()
        shared = (value, array, make.Lock(), queue, event, mapping)
        with new_pool(2, initializer=keep, initargs=shared) as pool:
            results = pool.map(use_shared, range(4), timeout=PATIENCE_S)
            queued = [queue.get(timeout=PATIENCE_S)]
            event.set()
            list(results)
            queued += [queue.get(timeout=PATIENCE_S) for _ in range(3)]
        return value.value, array[:], sorted(queued), dict(sorted(mapping.items()))


def answer_on(connection, stream):
    with connection, stream:
        stream.sendall(connection.recv().upper())
    reader, writer = multiprocessing.Pipe(duplex=False)
    writer.send("from the worker")
    return reader


@program((b"PEAR", "from the worker"))
def connections_and_sockets_as_arguments_and_results():
    from multiprocessing import resource_sharer

    with new_pool() as pool:
        call(pool, int)  # a forked worker must not inherit what follows
        (reader, writer), (near, far) = context().Pipe(duplex=False), socket.socketpair()
        writer.send(b"pear")
        near.settimeout(PATIENCE_S)
        returned = call(pool, answer_on, reader, far)
        result = near.recv(16), returned.recv()
    resource_sharer.stop()  # ends a thread, so that later programs may fork
    return result


class OutOfStock(LookupError):
    pass


def order(article):
    try:
        return {}[article]
    except KeyError as cause:
        error = OutOfStock(article, 12)
        error.shelf = "B4"
        error.add_note("while reading order 7")
        raise error from cause


@program(
    {
        "error": (True, ("nails", 12), "B4", ["while reading order 7"]),
        "cause": ("_RemoteTraceback", []),
        "exit": "SystemExit(4)",
        "lock as argument": "RuntimeError",
        "generator as result": "TypeError",
        "afterwards": 5,
    }
)
def exceptions():
    parts = ["KeyError: 'nails'", "direct cause", "in order", "raise error from cause", "order 7"]
    with new_pool() as pool:
        error, exit_error, argument_error, result_error = (
            pool.submit(*one).exception(PATIENCE_S)
            for one in [(order, "nails"), (sys.exit, 4), (id, context().Lock()), (generate,)]
        )
        cause = error.__cause__
        return {
            "error": (type(error) is OutOfStock, error.args, error.shelf, error.__notes__),
            "cause": (type(cause).__name__, [part for part in parts if part not in str(cause)]),
            "exit": repr(exit_error),
            "lock as argument": type(argument_error).__name__,
            "generator as result": type(result_error).__name__,
            "afterwards": call(pool, abs, -5),
        }


def generate():
    yield 1


def hold_if(is_slow):
    if is_slow:
        hold()


@program({"ran": "at most 5", "the others are cancelled": True})
def cancel_futures_after_many_short_calls():
    pool = new_pool()
    list(pool.map(hold_if, [False] * 400, timeout=PATIENCE_S))
    futures = [pool.submit(hold_if, True) for _ in range(70)]
    wait_for("begun")
    futures[-1].add_done_callback(lambda _: Path("gate").touch())
    pool.shutdown(cancel_futures=True)
    ran = notes().count("returned")
    return {
        "ran": "at most 5" if 1 <= ran <= 5 else ran,
        "the others are cancelled": sum(future.cancelled() for future in futures) == 70 - ran,
    }


def filled_array(number):
    import numpy

    return numpy.full(140_000, number, "int64")  # more than 1 MiB


@program((list(range(60)), True))
def more_array_results_than_descriptors():  # the last of its group, because the limit stays
    import resource

    limit = len(os.listdir("/dev/fd")) + 40
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    with new_pool() as pool:
        arrays = list(pool.map(filled_array, range(60), timeout=PATIENCE_S))
    return [int(one.mean()) for one in arrays], all(one.flags.writeable for one in arrays)


# The group "flags" runs with -O, -W error::UserWarning, -X utf8 and -X faulthandler.


def has_module(name):
    return name in sys.modules


@program(False, group="flags", forkserver=True)
def forkserver_preloads_modules():  # the first of its group, because it starts the server
    context().set_forkserver_preload(["colorsys"])
    return call_in_new_pool(has_module, "colorsys")


def flags():
    import faulthandler

    return __debug__, sys.flags.optimize, sys.flags.utf8_mode, faulthandler.is_enabled()


@program(((False, 1, 1, True), "UserWarning('old unit')"), group="flags")
def interpreter_flags():
    with new_pool() as pool:
        return call(pool, flags), repr(pool.submit(warnings.warn, "old unit").exception(PATIENCE_S))


def press_ctrl_c():
    wait_for("begun")
    os.killpg(os.getpid(), signal.SIGINT)  # the test makes this process the leader of its group
    wait_for("never")


@program(["finally"], group="flags")
def ctrl_c_runs_finally():
    try:
        with new_pool() as pool:
            pool.submit(hold)
            press_ctrl_c()
    except KeyboardInterrupt:
        return notes()


@program(("KeyboardInterrupt()", ["finally"], 8), group="flags")
def caught_ctrl_c_ends_only_the_running_call():
    with new_pool() as pool:
        future = pool.submit(hold)
        try:
            press_ctrl_c()
        except KeyboardInterrupt:
            return repr(future.exception(PATIENCE_S)), notes(), call(pool, abs, -8)


@program(["returned", "finally"] * 3, group="flags")
def open_calls_end_before_atexit_handlers():  # the last of its group, because it has no shutdown
    import threading

    folder = Path.cwd()
    state["pool"] = new_pool()
    for _ in range(3):
        state["pool"].submit(hold)
    wait_for("begun")
    # The gate opens when the interpreter begins to exit. The handler replaces the result.
    threading._register_atexit((folder / "gate").touch)
    atexit.register(lambda: save(folder, notes(folder / "notes")))


# These programs need a process of their own.


def draw_progress():
    sys.stderr.write("\r40%")
    sys.stderr.flush()
    wait_for("gate")
    return sys.stderr.isatty(), os.ttyname(2)


@program((b"\r40%", True, True), group="terminal")
def stderr_is_the_terminal_of_the_caller():
    import select

    screen, terminal = os.openpty()
    os.dup2(terminal, 2)
    with new_pool() as pool:
        future = pool.submit(draw_progress)
        shown = b""
        while b"%" not in shown and select.select([screen], [], [], PATIENCE_S)[0]:
            shown += os.read(screen, 1000)
        Path("gate").touch()
        is_terminal, name = future.result(PATIENCE_S)
    return shown, is_terminal, name == os.ttyname(terminal)


def sign(number):
    if number < 0:
        return "minus"
    return "plus"


@program([1, 2], group="coverage")
def coverage_counts_the_lines_of_workers():
    import coverage

    call_in_new_pool(sign, -3)
    lines = set()
    for path in Path.cwd().parent.glob(".coverage.*"):
        data = coverage.CoverageData(path)
        data.read()
        lines.update(data.lines(os.path.realpath(__file__)) or [])
    return [offset for offset in (1, 2, 3) if sign.__code__.co_firstlineno + offset in lines]


def save(folder, result):
    (folder / "result").write_text(repr(result))


def main():
    home = Path.cwd()
    for name, (function, group, _) in PROGRAMS.items():
        if group == sys.argv[3]:
            (folder := home / name).mkdir()
            os.chdir(folder)
            try:
                save(folder, function())
            except Exception:
                (folder / "error").write_text(traceback.format_exc())


if __name__ == "__main__":
    main()
