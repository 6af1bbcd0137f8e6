"""The list of all planted bugs. Each is a small mistake, such as a programmer might make."""

from dataclasses import dataclass

from tests.faults.mutants.table_of_batches import BATCHES
from tests.faults.mutants.table_of_containment import CONTAINMENT
from tests.faults.mutants.table_of_failing_workers import FAILING_WORKERS
from tests.faults.mutants.table_of_hedges import HEDGES
from tests.faults.mutants.table_of_lanes import LANES
from tests.faults.mutants.table_of_limits import LIMITS
from tests.faults.mutants.table_of_overflow import OVERFLOW
from tests.faults.mutants.table_of_overload import OVERLOAD
from tests.faults.mutants.table_of_ranges import RANGES
from tests.faults.mutants.table_of_requests import REQUESTS
from tests.faults.mutants.table_of_resends import RESENDS
from tests.faults.mutants.table_of_scheduling import SCHEDULING
from tests.faults.mutants.table_of_sessions import SESSIONS
from tests.faults.mutants.table_of_slow_requests import SLOW_REQUESTS
from tests.faults.mutants.table_of_workers import WORKERS


@dataclass(frozen=True, slots=True)
class Mutant:
    name: str
    file: str
    """The file to change, relative to ``balancer/router/core``."""
    old: str
    """The text to replace. It must occur in the file exactly once."""
    new: str
    needs_lanes: bool = False
    """True if only a world with concurrency can show it."""
    needs_ranges: bool = False
    needs_resends: bool = False


_TABLES = (REQUESTS, SCHEDULING, WORKERS, BATCHES, LIMITS, SESSIONS, HEDGES, OVERFLOW, CONTAINMENT)
MUTANTS = tuple(
    Mutant(name, file, old, new, table is LANES, table is RANGES, table is RESENDS)
    for table in (*_TABLES, OVERLOAD, FAILING_WORKERS, SLOW_REQUESTS, LANES, RANGES, RESENDS)
    for file, bugs in table.items()
    for name, (old, new) in bugs.items()
)
