"""Judge how a run under a limit has ended."""

import re
from dataclasses import dataclass

PATIENCE_S = 30
WORKS = "works"
CAUSES = {
    "descriptors": re.compile(r"too many open files", re.IGNORECASE),
    "processes": re.compile(
        r"can(?:not|'t) start (?:a |new |a new )?(?:thread|process)|temporarily unavailable",
        re.IGNORECASE,
    ),
}
LOG_PREFIX = re.compile(r"^[\d:.]+ \S+ +\| ", re.MULTILINE)
TRACEBACK = re.compile(r"Traceback \(most recent call last\):\n(?:  .*\n)+")
LIBZMQ_ABORT = re.compile(r"\(\S*?(\w+)\.[ch]pp:\d+\)")
PYTHON_CANNOT_START = re.compile(r"error while loading shared libraries|Fatal Python error: init_")


@dataclass
class Run:
    """What a user sees of one run. ``exit_code`` is None if the program has not ended in time."""

    exit_code: int | None
    has_answered: bool
    error: str
    """The exception that the script got, or the output of the launcher."""
    output: str
    processes_left: int


def verdict(run: Run, lacking: str) -> str:
    """Return a few words for the outcome. Those of a bad run begin with "BAD"."""
    aborts = set(LIBZMQ_ABORT.findall(run.output))
    if run.exit_code is None:
        return f"BAD: has not ended within {PATIENCE_S} s"
    if run.processes_left:
        return "BAD: leaves a process"
    if aborts - {"thread"}:
        return "BAD: libzmq aborts"
    if PYTHON_CANNOT_START.search(run.output):
        return "Python cannot start"
    tracebacks = [*TRACEBACK.finditer(LOG_PREFIX.sub("", run.output))]
    if any("/balancer/" in found[0] and not _is_of_import(found) for found in tracebacks):
        return "BAD: prints a traceback of the package"
    if run.has_answered and run.exit_code == 0:
        return WORKS
    if aborts:
        return "libzmq aborts without a thread"
    if run.exit_code < 0 or "Fatal Python error" in run.output:
        return "BAD: aborts"
    if any(map(_is_of_import, tracebacks)):
        return "an import fails"
    if run.exit_code and CAUSES[lacking].search(run.error):
        return "fails and names the cause"
    return "BAD: does not name the cause"


def _is_of_import(traceback: re.Match[str]) -> bool:
    """Return True if Python could not open the file of a module."""
    last_frame = traceback[0].rpartition('File "')[2]
    error = traceback.string[traceback.end() :].partition("\n")[0]
    return last_frame.startswith("<frozen importlib") or "cannot open shared object" in error
