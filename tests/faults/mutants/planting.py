"""Plant one bug into a private copy of the core, and play seeds until a checker objects."""

import ast
import builtins
import resource
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

from balancer.router.core.dispatcher import Dispatcher
from tests.faults.mutants.table import Mutant
from tests.faults.simulation.campaign import collect_garbage_rarely
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.report import kind_of
from tests.faults.simulation.resends.world import play_resends
from tests.faults.simulation.simulator import play
from tests.faults.simulation.situations.situations import names
from tests.faults.simulation.watchdog import Stuck
from tests.faults.simulation.worlds.lanes import play_lanes
from tests.faults.simulation.worlds.ranges import play_ranges

_CORE = Path(__file__).resolve().parents[3] / "balancer" / "router" / "core"
_SHARED = {"events.py", "timer_events.py", "actions.py"}
"""The simulation and the core must use the same classes of these files, so they are not copied."""
_ROUNDS_MAX = 100_000
"""A loop of the core needs a round for each request or timer at most."""
_MEMORY_MAX_BYTES = 1 << 30
_SEEDS = Path(__file__).with_name("seeds.txt")
"""A seed that has caught each mutant. It is played first."""


class DoesNotApply(ValueError):
    """The mutant cannot be planted, usually because the core has changed and lacks its old text."""


class NoVerdict(RuntimeError):
    """A seed ran out of time or memory. That depends on the machine, so it is no catch."""


@dataclass(frozen=True, slots=True)
class Catch:
    """The result of a hunt. ``checker`` names the broken promise, and is None if the mutant
    survived."""

    checker: str | None
    seed: int
    """The seed that caught the mutant, or the number of seeds that it survived."""


def changed_source(mutant: Mutant) -> str:
    """Return the text of the file with the bug. Raise DoesNotApply if there is none."""
    if mutant.file in _SHARED:
        raise DoesNotApply(f"{mutant.name}: the simulation uses {mutant.file} itself")
    text = (_CORE / mutant.file).read_text(encoding="utf-8")
    times = text.count(mutant.old)
    if times != 1:
        raise DoesNotApply(f"{mutant.name}: {mutant.file} has its old text {times} times")
    return text.replace(mutant.old, mutant.new)


def _mutated(mutant: Mutant) -> CodeType:
    try:
        return _compile(changed_source(mutant), mutant.file)
    except SyntaxError as error:
        raise DoesNotApply(f"{mutant.name}: {error}") from error


@cache
def _original(file: str) -> CodeType:
    return _compile((_CORE / file).read_text(encoding="utf-8"), file)


def _compile(text: str, file: str) -> CodeType:
    tree = ast.fix_missing_locations(_BoundLoops().visit(ast.parse(text)))
    return compile(tree, _CORE / file, "exec")


class _BoundLoops(ast.NodeTransformer):
    """Count the rounds of each ``while``, so that no clock is needed to catch an endless loop."""

    def visit_While(self, node: ast.While) -> ast.stmt:
        self.generic_visit(node)
        [loop] = ast.parse("for _ in bounded_rounds(): pass").body
        loop.body = [ast.If(node.test, node.body, [*node.orelse, ast.Break()])]
        return loop


def _bounded_rounds() -> Iterator[int]:
    yield from range(_ROUNDS_MAX)
    raise Violation("endless loop", f"a loop of the core has run {_ROUNDS_MAX} times")


def planted(mutant: Mutant) -> type[Dispatcher]:
    """Load the core once more, with the bug. The modules of this copy import each other, and are
    not in ``sys.modules``."""
    modules: dict[str, ModuleType] = {}

    def import_copy(name: str, *arguments: Any) -> ModuleType:
        file = name.removeprefix("balancer.router.core.").replace(".", "/") + ".py"
        if not name.startswith("balancer.router.core.") or file in _SHARED:
            return __import__(name, *arguments)
        if file not in modules:
            module = modules[file] = ModuleType(name)
            vars(module)["__builtins__"] = own_builtins
            code = _mutated(mutant) if file == mutant.file else _original(file)
            exec(code, vars(module))  # our own files
        return modules[file]

    own_builtins = vars(builtins) | {"__import__": import_copy, "bounded_rounds": _bounded_rounds}
    core: type[Dispatcher] = import_copy("balancer.router.core.dispatcher").Dispatcher
    if mutant.file not in modules:
        raise DoesNotApply(f"the dispatcher does not import {mutant.file}")
    return core


def prepare_process() -> None:
    """Limit the memory of a process that hunts, because a bug may make the core allocate without
    end."""
    resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_MAX_BYTES, _MEMORY_MAX_BYTES))
    collect_garbage_rarely()


def hunt(mutant: Mutant, seeds: int) -> Catch:
    """Play the mutant's known seed and then up to ``seeds`` others, until a check fails."""
    core = planted(mutant)
    known = known_seeds().get(mutant.name)
    play_seed = play_lanes if mutant.needs_lanes else partial(play, ignored=set(names()))
    if mutant.needs_ranges:
        play_seed = play_ranges
    if mutant.needs_resends:
        play_seed = play_resends
    for seed in range(seeds) if known is None else (known, *range(seeds)):
        try:
            error = play_seed(seed, core).error
        except (Stuck, MemoryError) as error:
            raise NoVerdict(f"seed {seed}: {error!r}") from error
        if error is not None:
            return Catch(kind_of(error), seed)
    return Catch(None, seeds)


def remember(catches: Mapping[str, Catch], mutants: Sequence[Mutant]) -> None:
    """Write the seeds of these catches to ``seeds.txt``. Drop the lines of names not in
    ``mutants``."""
    seeds = known_seeds() | {name: catch.seed for name, catch in catches.items()}
    kept = sorted(seeds.keys() & {mutant.name for mutant in mutants})
    _SEEDS.write_text("".join(f"{seeds[name]:4} {name}\n" for name in kept), encoding="utf-8")


def known_seeds() -> dict[str, int]:
    lines = _SEEDS.read_text(encoding="utf-8").splitlines()
    return {name: int(seed) for seed, name in (line.split(maxsplit=1) for line in lines)}
