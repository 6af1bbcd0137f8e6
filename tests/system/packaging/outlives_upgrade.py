"""A program whose Executor goes on while the package's files are replaced.

It prints the version of its worker, and waits for a line of input. Then it replaces the worker,
checks each kind of message between the two, and prints the version again. Nothing is checked
earlier, so the modules that the Executor imports on demand also come from the other release.
``earlier_releases.py`` runs a copy of it, beside the package to use.
"""

import os
import time

import balancer
from balancer import CallTimedOut, Executor, WorkerDied

NEVER_S = 600
offset = None


def initialize(value):
    global offset
    offset = value


def add_offset(number):
    return number + offset


def version():
    return balancer.__version__


def check_results(executor):
    # A worker has not imported this module yet, so it reports the import before the first result.
    from colorsys import rgb_to_hsv

    colours = [(number / 60, 0.5, 0.25) for number in range(60)]
    futures = [executor.submit(rgb_to_hsv, *colour) for colour in colours]
    assert [future.result() for future in futures] == [rgb_to_hsv(*one) for one in colours]
    assert [*executor.map(add_offset, range(60), chunksize=7)] == [*range(100, 160)]
    assert executor.submit(lambda: 2 * len(colours)).result() == 120
    large = os.urandom(3_000_000)
    assert executor.submit(bytes, large).result() == large


def check_failures(executor):
    error = executor.submit(int, "no number").exception()
    assert type(error) is ValueError
    assert "no number" in str(error.__cause__)
    error = executor.schedule(time.sleep, [NEVER_S], timeout=0.2).exception()
    assert type(error) is CallTimedOut
    assert type(executor.submit(os._exit, 3).exception()) is WorkerDied


def main():
    with Executor(1, initializer=initialize, initargs=[100], memory_limit="1GiB") as executor:
        print(executor.submit(version).result(), flush=True)
        input()
        executor.submit(os._exit, 3).exception()
        check_results(executor)
        check_failures(executor)
        print(executor.submit(version).result())


if __name__ == "__main__":
    main()
