"""Read the modules that a map's code comes from, and the user's modules that they import."""

import os
import sys
import time
from collections import deque
from pathlib import Path
from traceback import walk_stack
from typing import Any

from balancer.maps.journal.source_text import REST, Text, file_of, is_standard, is_users, text_of
from balancer.maps.tracking import Workers
from balancer.system.own_modules import variables_of
from balancer.system.process.running_program import script_globals, script_name


class ModuleTexts:
    """The texts of one fingerprint."""

    def __init__(self, workers: Workers) -> None:
        self.digests: dict[str, str] = {}
        """The digest of each part of each module that was read, by the part's name."""
        self.of_one_run: dict[int, Any] = {}
        """The globals that are a start time or a temporary folder, by their ids."""
        self._workers = workers
        self._modules: set[str] = set()
        frames = (frame.f_code for frame, _ in walk_stack(sys._getframe()))
        self._callers = {(code.co_filename, code.co_qualname) for code in frames}
        """The functions that are calling ``map``, such as ``main``. No worker runs them."""
        self.script, self._script_globals = script_name(), script_globals()
        self._script_file = self._script_globals.get("__file__") or ""
        if os.path.isfile(self._script_file):
            cells = [self._text_in(self._script_file, self.script)]
        else:  # IPython keeps the cells that have run.
            history = self._script_globals.get("_ih", ())
            cells = [text_of(cell.encode(errors="replace"), "") for cell in history]
        self.is_script_imported = bool(self._script_file and cells and cells[0].has_guard)
        self.latest_definitions = {name: one for cell in cells for name, one in cell.parts.items()}
        self._find_values_of_one_run(self._script_globals, cells)

    def globals_of(self, module: str) -> dict[str, Any]:
        is_script = module == self.script
        return self._script_globals if is_script else variables_of(sys.modules.get(module))

    def has(self, module: str, qualified_name: str) -> bool:
        """Return True if the text that was read contains this function or class."""
        return f"{module}.{qualified_name.partition('.')[0]}()" in self.digests

    def is_calling(self, code: Any) -> bool:
        return (code.co_filename, code.co_qualname) in self._callers

    def read(self, module: str, even_installed: bool = False) -> None:
        """Add a module of the user, its packages, and the user's modules that these import."""
        is_forced = even_installed and not is_standard(file_of(module))
        waiting = deque([module])
        while waiting:
            name = waiting.popleft()
            if not name or name in self._modules:
                continue
            if name == self.script or (name == module and is_forced) or is_users(name):
                self._modules.add(name)
                waiting += [name.rpartition(".")[0], *self._add(name)]

    def _add(self, module: str) -> list[str]:
        """Add the parts of one module, and return the modules that they import."""
        file = self._script_file if module == self.script else file_of(module)
        if not os.path.isfile(file):
            return []
        text, imports = self._text_in(file, module), []
        self._find_values_of_one_run(self.globals_of(module), [text])
        for name, digest in text.parts.items():
            if (file, name) not in self._callers:
                self.digests[f"{module}.py" if name == REST else f"{module}.{name}()"] = digest
                imports += text.imports.get(name, [])
        return imports

    def _text_in(self, file: str, module: str) -> Text:
        """Return a file's text. It is read once for a set of workers, so that an edit for the next
        run cannot end this one."""
        texts, started_at = self._workers.texts, self._workers.started_at
        if file not in texts:
            package = module if Path(file).stem == "__init__" else module.rpartition(".")[0]
            text = text_of(Path(file).read_bytes(), package)
            # Workers that are older than the file may have either text, so no later run may match.
            if started_at < os.path.getmtime(file) <= time.time():
                text = text._replace(parts=text.parts | {REST: f"edited after {started_at}"})
            texts[file] = text
        found: Text = texts[file]
        return found

    def _find_values_of_one_run(self, variables: dict[str, Any], texts: list[Text]) -> None:
        latest = {name: is_so for text in texts for name, is_so in text.is_of_one_run.items()}
        values = (variables.get(name) for name, is_so in latest.items() if is_so)
        self.of_one_run |= {id(value): value for value in values if value is not None}
