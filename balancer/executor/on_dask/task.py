"""The task that Dask runs for each call.

A Dask worker ends if it cannot unpickle a task, and it may lack this package. So the task's
function is pickled by value. But the code of another Python could crash the Dask worker. So Dask
gets the function only inside a pickle, which checks the version of Python before it loads the code.
"""

import operator
import platform
import sysconfig
from collections.abc import Callable
from functools import cache, partial
from typing import Any

import cloudpickle
import dask
from distributed import get_worker

from balancer import __version__
from balancer.executor.on_dask.annotations import NO_ANNOTATIONS, Annotations
from balancer.executor.pickling import Deferred, plain_dumps, plain_loads

RUN: Callable[[bytes], Any] = plain_loads
"""What Dask calls with the result of ``pickled_task``."""


def current_annotations(key: str, on_unusable: Callable[[str, Exception], None]) -> Annotations:
    """Return the annotations that a task with this key would get if this thread submitted it now.

    An annotation may be meant for other tasks, such as a function of the keys of an array's chunks.
    If it does not work for this task, it is left out, and ``on_unusable`` gets its name.
    """
    values = {}
    for name, given in dask.get_annotations().items():
        try:
            value = given(key) if callable(given) else given
            with dask.annotate(**{name: value}):  # Dask checks the value's type
                cloudpickle.dumps(value)
        except Exception as error:
            on_unusable(name, error)
        else:
            values[name] = value
    return Annotations(cloudpickle.dumps(values)) if values else NO_ANNOTATIONS


def pickled_task(program_id: str, key: str, call: list[bytes], timeout_s: float) -> bytes:
    """Return the pickle whose loading runs the call, and gives the task's result."""
    task = Deferred(operator.call, _function(), __version__, program_id, key, call, timeout_s)
    return plain_dumps(task)


@cache
def _function() -> Deferred:
    """Return what is unpickled as the task's function. In another Python, that function only
    returns a text, and consists of the standard library and Dask."""

    def run_call(version: str, *arguments: Any) -> Any:  # a local function is pickled by value
        address = get_worker().address
        try:
            import balancer

            if (found := balancer.__version__) != version:
                return f"the Dask worker {address} has failover-cluster {found}, not {version}"
            from balancer.executor.on_dask import machine
        except Exception as error:
            return f"the Dask worker {address} needs failover-cluster {version}: {error}"
        return machine.run_call(*arguments)

    address = Deferred(getattr, Deferred(get_worker), "address")
    python = Deferred(platform.python_version)
    text = f"the Dask worker {{}} has Python {{}}, not {sysconfig.get_python_version()}"
    refusal = plain_dumps(Deferred(partial, str.format, text, address, python))
    by_python = {sysconfig.get_python_version(): cloudpickle.dumps(run_call)}
    chosen = Deferred(dict.get, by_python, Deferred(sysconfig.get_python_version), refusal)
    return Deferred(plain_loads, chosen)
