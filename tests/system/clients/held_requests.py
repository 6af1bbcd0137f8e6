"""Requests that record their runs, and wait until the test releases them."""

from tests.support.waiting import wait_until


class Requests:
    """Makes the requests of ``note_and_wait``, and sees which have begun."""

    def __init__(self, folder):
        self._folder = folder
        (folder / "begun").touch()

    def quick(self, name):
        return [str(self._folder), name, False]

    def held(self, name):
        return [str(self._folder), name, True]

    def release(self, name):
        (self._folder / name).touch()

    def begun(self):
        return (self._folder / "begun").read_text().splitlines()

    def wait_for(self, name):
        wait_until(lambda: name in self.begun(), what=f"the start of {name}")
