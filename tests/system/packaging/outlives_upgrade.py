"""A program whose Executor goes on while the package's files are replaced.

It prints the version of its worker, and waits for a line of input. Then it replaces the worker,
checks what the two send each other, and prints the version again.

``earlier_releases.py`` runs a copy of it beside the package to use. Its argument names one of
``USES``.
"""

import os
import sys
import time
from contextlib import suppress

import balancer
from balancer import CallTimedOut, Executor, WorkerDied

NEVER_S = 600
LARGE = 200_000
offset = 0


class Scale:
    factor = 1


def set_offset(value):
    global offset
    offset = value


def add_offset(number):
    return number + offset


def version():
    return balancer.__version__


def hang():
    time.sleep(NEVER_S)


def check_results(executor):
    # A worker has not imported this module yet, so it reports the import before the first result.
    from colorsys import rgb_to_hsv

    colours = [(number / 60, 0.5, 0.25) for number in range(60)]
    futures = [executor.submit(rgb_to_hsv, *colour) for colour in colours]
    assert [future.result() for future in futures] == [rgb_to_hsv(*one) for one in colours]
    assert [*executor.map(abs, range(0, -60, -1), chunksize=7)] == [*range(60)]


def check_large_values(executor):
    import numpy

    arrays = numpy.full(LARGE, 17.0), numpy.full(LARGE, 5.0)
    quotients, remainders = executor.submit(numpy.divmod, *arrays).result()
    assert ({*quotients}, {*remainders}) == ({3}, {2})


def check_code_sent_by_value(executor):
    for value in (2, 3):
        set_offset(value)
        Scale.factor = 10 * value
        assert executor.submit(lambda: Scale.factor + offset).result() == 11 * value


def check_failures(executor):
    error = executor.submit(int, "no number").exception()
    assert type(error) is ValueError
    assert "no number" in str(error.__cause__)
    error = executor.schedule(hang, timeout=2).exception()
    assert type(error) is CallTimedOut
    assert "in hang" in str(error)
    assert type(executor.submit(os._exit, 3).exception()) is WorkerDied


def check_everything(executor):
    check_results(executor)
    check_large_values(executor)
    check_code_sent_by_value(executor)
    check_failures(executor)


def wait_for_upgrade(call):
    """``call`` runs a function in the worker, and returns its result."""
    print(call(version), flush=True)
    input()
    with suppress(WorkerDied):
        call(os._exit, 3)
    print(call(version))


def caller_of(executor):
    return lambda *call: executor.submit(*call).result()


def plain():
    """The modules that the Executor imports on demand come from the other release."""
    with Executor(1) as executor:
        wait_for_upgrade(caller_of(executor))
        check_everything(executor)


def with_options():
    """These options make the Executor import its modules before the upgrade."""
    with Executor(1, initializer=set_offset, initargs=[100], memory_limit="1GiB") as executor:
        wait_for_upgrade(caller_of(executor))
        assert [*executor.map(add_offset, range(60))] == [*range(100, 160)]
        check_everything(executor)


def under_joblib():
    from joblib import Parallel, delayed, parallel_config

    import balancer.joblib_backend  # noqa: F401

    def call(function, *arguments):
        return Parallel()([delayed(function)(*arguments)])[0]

    # After a crash, joblib has all workers replaced.
    with parallel_config(backend="balancer", n_jobs=2):
        wait_for_upgrade(call)
        assert Parallel()(delayed(pow)(number, 2) for number in range(4)) == [0, 1, 4, 9]


USES = {use.__name__: use for use in (plain, with_options, under_joblib)}

if __name__ == "__main__":
    USES[sys.argv[1]]()
