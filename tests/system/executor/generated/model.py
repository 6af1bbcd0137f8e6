"""The manual's rule for the globals of an Executor's worker. None stands for any number."""

from tests.system.executor.generated.programs import KINDS

WHOLE = {0, 1, "whole"}


class Global:
    """One global, as the caller and as the worker have it."""

    def __init__(self, name, has_guard):
        self.by_item = has_guard and KINDS[name].has_items
        self.mine, self.workers, self.is_imported = [0, 0], [0, 0], has_guard
        self.stored, self.changed = set(), set()

    def write(self, cells, step):
        for cell in {"read": [], "change": [step.cell], "set": [0, 1]}[step.action]:
            cells[cell] = step.number
        is_item = step.action == "change" and self.by_item
        return set() if step.action == "read" else {step.cell} if is_item else WHOLE

    def take(self, step, has_started=True):
        """Return what a call sees after it has taken the step."""
        if step.who == "caller":
            written = self.write(self.mine, step)
            self.changed |= written if has_started else set()
            return None
        if step.who == "by name":
            self.stored |= self.write(self.workers, step)
            return list(self.workers)
        dropped = WHOLE if self.changed and "whole" in self.stored else self.changed
        self.is_imported &= not self.stored & dropped
        self.stored, self.changed = self.stored - dropped, set()
        seen = [(self.workers if cell in self.stored else self.mine)[cell] for cell in (0, 1)]
        self.stored |= self.write(seen, step)
        self.is_imported &= step.action == "read"
        for cell in (0, 1) if not self.is_imported else ():
            self.workers[cell] = seen[cell] if cell in self.stored or not self.by_item else None
        return seen
