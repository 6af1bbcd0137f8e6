"""A program's code, settings and files change at random between its runs, which share a journal.

Each result must be that of a run without a journal, unless the run is refused. And the journal may
refuse a run, or repeat a call, only if something has changed.

The variable ``JOURNAL_SEEDS`` sets the number of seeds.
"""

import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes import PROJECT, python_path
from tests.support.waiting import PATIENCE_S

BATCH = """
import json, sys
from functools import partial
from pathlib import Path
from balancer import Executor, JournalError
import library

CONSTANT = {constant}  # remark {comment}
OPTION = int(sys.argv[1])

def helper():
    return {{"helper": {helper}, "constant": CONSTANT, "option": OPTION}}

def work(name, bound):
    import late
    with open("calls", "a") as calls:
        calls.write(f"{{name}}\\n")
    text = Path(name).read_text() if Path(name).exists() else None
    found = {{"function": {function}, "bound": bound, "late": late.value(), "text": text}}
    return found | helper() | library.values()

def closure(bound):
    def call(name):
        return work(name, bound)
    return call

if __name__ == "__main__":
    journal, bound, initargs, names = json.loads(sys.argv[2])
    with Executor(1, initializer=library.prepare, initargs=(initargs,)) as executor:
        try:
            print(json.dumps([*executor.map({call}, map({kind}, names), journal=journal)]))
        except JournalError:
            print("null")
"""
LIBRARY = """
prepared = {{}}

def prepare(value):
    prepared["initargs"] = value

def values():
    # remark {comment}
    return {{"library": {library}, **prepared}}
"""
LATE = "def value():\n    return {late}\n"

CODE = ("function", "helper", "constant", "library", "late", "option")
"""A change of these may be refused. The global from the command line counts as code."""
SETTINGS = ("bound", "initargs")
EDITS = (*CODE, "comment", "delete", *2 * (*SETTINGS, "folder", "replace"))
NAMES = ("a.txt", "b.txt", "c.txt")
FOLDERS = ("january", "february")


class Program:
    """A program on the disk. Each value that an edit changes is 0 or 1, so old values return."""

    def __init__(self, root: Path, call: str, kind: str) -> None:
        self.root, self.journal = root, root / "journal.db"
        self.values = dict.fromkeys((*CODE, *SETTINGS, "comment", "folder"), 0)
        self._form = {"call": call, "kind": kind}
        self._writes = 0
        for folder in FOLDERS:
            (root / folder).mkdir()
            for name in NAMES:
                self.replace(root / folder / name)

    @property
    def folder(self) -> Path:
        return self.root / FOLDERS[self.values["folder"]]

    def replace(self, path: Path) -> None:
        """Give the file a text that no file has had, of the same size as all others."""
        self._writes += 1
        path.write_text(f"{self._writes:04}")

    def part(self, keys: tuple[str, ...]) -> dict[str, int]:
        return {key: self.values[key] for key in keys}

    def fresh_result(self, name: str) -> dict[str, object]:
        path = self.folder / name
        return self.part(CODE + SETTINGS) | {"text": path.read_text() if path.exists() else None}

    def run(self, names: list[str]) -> tuple[list[object] | None, list[str]]:
        """Return the results, or None if the run is refused, and the inputs that had a call."""
        for module, text in {"batch": BATCH, "library": LIBRARY, "late": LATE}.items():
            (self.root / f"{module}.py").write_text(text.format(**self.values, **self._form))
        # Python would miss an edit within the same second that keeps the size.
        shutil.rmtree(self.root / "__pycache__", ignore_errors=True)
        (calls := self.folder / "calls").write_text("")
        sent = json.dumps([str(self.journal), *self.part(SETTINGS).values(), names])
        done = subprocess.run(
            [sys.executable, self.root / "batch.py", str(self.values["option"]), sent],
            cwd=self.folder,
            env=os.environ | {"PYTHONPATH": python_path(PROJECT)},
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
        )
        print(f"  {names} with {self.values}\n{done.stderr}", end="")
        assert done.returncode == 0
        return json.loads(done.stdout), calls.read_text().split()


@pytest.mark.parametrize("seed", range(int(os.environ.get("JOURNAL_SEEDS", "2"))))
def test_no_result_is_stale_and_no_call_is_repeated_without_a_change(tmp_path, seed):
    chance = random.Random(seed)
    call = ("partial(work, bound=bound)", "closure(bound)")[seed % 2]
    program = Program(tmp_path, call, chance.choice(["str", "Path"]))
    accepted_code = program.part(CODE)
    stored = {}
    """The folder and the result of the last run, by settings and input."""

    for edit in ["nothing", *chance.sample(EDITS, len(EDITS)), "nothing"]:
        print(f"edit: {edit}")
        names = chance.sample(NAMES, chance.choice([2, 3, 3]))
        if edit in program.values:
            program.values[edit] ^= 1
        elif edit == "replace":
            # A deleted file comes first, so that it returns.
            program.replace(min((program.folder / name for name in names), key=Path.exists))
        elif edit == "delete":
            (program.folder / names[0]).unlink()

        results, calls = program.run(names)
        if results is None:
            assert program.part(CODE) != accepted_code, "refused, although the code is the same"
            assert calls == []
            if chance.random() < 0.5:
                program.values |= accepted_code
            else:
                program.journal.unlink()
                stored.clear()
            results, calls = program.run(names)
        accepted_code = program.part(CODE)

        assert results == [program.fresh_result(name) for name in names]
        for name, result in zip(names, results, strict=True):
            key, now = (*program.part(SETTINGS).values(), name), (program.folder, result)
            assert calls.count(name) <= (stored.get(key) != now), f"{name} has run again"
            stored[key] = now
