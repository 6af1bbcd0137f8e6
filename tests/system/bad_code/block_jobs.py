"""A handler that creates and opens blocks of shared memory, and then ends badly."""

import os
import time
from multiprocessing import resource_tracker
from multiprocessing.shared_memory import SharedMemory

from tests.support.waiting import NEVER_S


class Jobs:
    def __init__(self):
        self.kept = []

    def hand_over(self, name):
        SharedMemory(name, create=True, size=1).close()
        return name

    def keep(self, name):
        self.kept.append(SharedMemory(name, create=True, size=1))
        return name

    def drop(self, name):
        SharedMemory(name, create=True, size=1)
        return name

    def keep_untracked(self, name):
        self.keep(name)
        resource_tracker.unregister(f"/{name}", "shared_memory")
        return name

    def open(self, name):
        self.kept.append(SharedMemory(name))
        return name

    def crash(self, name):
        self.keep(name)
        os._exit(1)

    def hang(self, name):
        block = SharedMemory(name, create=True, size=1)
        try:
            time.sleep(NEVER_S)
        finally:
            block.close()
