"""Note the blocks of ``SharedMemory`` that a worker has created and has not closed, so that its
supervisor can free them when the worker has ended (``system/containment/temp_dirs.py``). Linux
only.

Python's resource tracker cannot do that job. It is killed with the worker, and if it is quicker, it
also frees the blocks that the worker has only opened, or has closed and handed to a caller.
"""

import os
import sys
from contextlib import suppress
from typing import Any

from balancer.system.containment.temp_dirs import BLOCK_NOTE, BLOCKS
from balancer.worker.current_request import current_request

MODULE = "multiprocessing.shared_memory"


def note_blocks(temp_prefix: str) -> None:
    """Make the imported MODULE report to the supervisor in place of the resource tracker."""
    kind, tracker = sys.modules[MODULE].SharedMemory, sys.modules[MODULE].resource_tracker
    init, close, delete = kind.__init__, kind.close, kind.__del__
    register, unregister = tracker.register, tracker.unregister

    def forget(name: str) -> None:
        with suppress(OSError):
            os.unlink(temp_prefix + BLOCK_NOTE + name.lstrip("/"))

    def on_init(
        block: Any, name: Any = None, create: bool = False, *rest: Any, **more: Any
    ) -> None:
        init(block, name, create, *rest, **more)
        if create and more.get("track", True):
            block._creator_pid, name = os.getpid(), block.name.lstrip("/")
            with suppress(OSError):
                os.symlink(str(os.stat(BLOCKS + name).st_ino), temp_prefix + BLOCK_NOTE + name)

    def on_close(block: Any) -> None:
        # A handler that unwinds closes its blocks, too, but no caller gets their names.
        if vars(block).pop("_creator_pid", 0) == os.getpid() and not current_request.is_unwinding:
            forget(block.name)
        close(block)

    def on_delete(block: Any) -> None:
        vars(block).pop("_creator_pid", 0)  # Python closes it, and so hands it to nobody
        delete(block)

    def on_unregister(name: str, rtype: str) -> None:
        if rtype == "shared_memory":
            forget(name)
            # A spawned child may have registered the block, and an unknown name is an error.
            register(name, rtype)
        unregister(name, rtype)

    kind.__init__, kind.close, kind.__del__ = on_init, on_close, on_delete
    tracker.unregister = on_unregister
    tracker.register = lambda name, rtype: rtype == "shared_memory" or register(name, rtype)
