"""Raise the number of threads of OpenMP, BLAS and PyTorch in a worker, after its fork.

The template loads with one thread, because a thread pool that has run does not survive a fork.
"""

import os
import re
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from balancer.text.run_and_install_commands import how_to_install


class NativeThreads:
    """The loaded libraries that have thread pools. Create it once, in the template."""

    def __init__(self) -> None:
        self.problem = ""
        """Why their threads cannot be set, with the fix; empty if they can."""
        self._libraries: list[Any] = []
        if find_spec("threadpoolctl") is not None:
            from threadpoolctl import ThreadpoolController

            self._libraries = ThreadpoolController().lib_controllers
        elif re.search(r"/lib\w*(omp|blas|blis|mkl)", Path("/proc/self/maps").read_text("latin-1")):
            install = how_to_install("threadpoolctl")
            self.problem = f"the threads of its libraries need threadpoolctl; run {install}"

    def follow_environment(self) -> None:
        """Use as many threads as variables such as OMP_NUM_THREADS say. A library for which the
        handler has chosen more than one keeps them."""
        torch, numexpr = sys.modules.get("torch"), sys.modules.get("numexpr")
        if torch is not None and torch.get_num_threads() == 1:
            torch.set_num_threads(_threads_for("mkl"))
        if numexpr is not None and numexpr.get_num_threads() == 1:
            numexpr.set_num_threads(_threads_for("numexpr"))
        for library in self._libraries:
            threads = _threads_for(library.internal_api)
            if library.num_threads == 1 and threads > 1:
                library.set_num_threads(threads)


def _threads_for(library: str) -> int:
    text = os.environ.get(f"{library.upper()}_NUM_THREADS") or os.environ.get("OMP_NUM_THREADS", "")
    number = re.match(r"\s*[1-9][0-9]{0,5}", text)
    return int(number[0]) if number else 1
