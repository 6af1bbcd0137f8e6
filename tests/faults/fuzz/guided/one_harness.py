"""Run one harness under atheris, and keep the shortest input for each kind of finding."""

import hashlib
import os
import resource
import sys
import time
import traceback
from pathlib import Path

from tests.faults.fuzz.guided import harness_named

MEMORY_BYTES_MAX = 2 << 30
SLOW_S = 1.0
GROWTH_KIB_MAX = 300 << 10
"""A little above the 256 MiB that the arrays of one payload may take."""


def peak_kib():
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def problem_of(harness, data):
    """Return the kind of problem that an input shows and its details, or None."""
    began_s, before_kib = time.process_time(), peak_kib()
    try:
        harness.check(data)
    except Exception as error:
        frames = traceback.extract_tb(error.__traceback__)
        last = ([one for one in frames if "/balancer/" in one.filename] or frames)[-1]
        kind = f"{type(error).__name__}-{Path(last.filename).stem}-{last.lineno}"
        return kind, traceback.format_exc(-8)
    if (took_s := time.process_time() - began_s) > SLOW_S:
        return "slow", f"{took_s:.1f} s for {len(data)} bytes"
    if (growth_kib := peak_kib() - before_kib) > GROWTH_KIB_MAX:
        return "memory", f"{growth_kib >> 10} MiB for {len(data)} bytes"
    return None


def fuzz(name, folder, seconds):
    """Fuzz for this much processor time, and exit the process: with 1 if there is a finding."""
    os.environ["OPENBLAS_NUM_THREADS"] = "1"  # each thread reserves address space
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    import atheris

    with atheris.instrument_imports(include=["balancer"], enable_loader_override=False):
        harness = harness_named(name)
    ends_at_s = time.process_time() + seconds
    for part in "corpus", "found":
        (folder / part).mkdir(parents=True, exist_ok=True)
    for seed in harness.seeds():
        (folder / "corpus" / hashlib.sha1(seed).hexdigest()).write_bytes(seed)
    runs, shortest = 0, {}

    def run_one(data):
        """Keep the shortest input for each kind of problem, and go on."""
        nonlocal runs
        runs += 1
        if (problem := problem_of(harness, data)) and len(data) < shortest.get(problem[0], 1e9):
            kind, text = problem
            shortest[kind] = len(data)
            (folder / "found" / f"{kind}.input").write_bytes(data)
            (folder / "found" / f"{kind}.txt").write_text(text, errors="backslashreplace")
        if time.process_time() > ends_at_s:
            print(f"{name}: {runs} runs, {seconds} s, {peak_kib() >> 10} MiB, found {[*shortest]}")
            sys.stdout.flush()
            os._exit(bool(shortest))

    def mutate(data, size_max, seed):
        if seed % 4 and hasattr(harness, "mutate"):
            return harness.mutate(data, seed)[:size_max]
        return atheris.Mutate(data, size_max)

    options = ["-max_len=4096", "-timeout=120", "-verbosity=0", f"-artifact_prefix={folder}/found/"]
    atheris.Setup([name, *options, str(folder / "corpus")], run_one, custom_mutator=mutate)
    atheris.Fuzz()
