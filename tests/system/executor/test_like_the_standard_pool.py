"""Programs that run on ``Executor`` and on ``ProcessPoolExecutor``, with each start method."""

import ast
import contextlib
import functools
import os
import signal
import subprocess
import sys

import pytest

from tests.support.processes import running
from tests.support.waiting import PATIENCE_S
from tests.system.executor import standard_programs
from tests.system.executor.standard_programs import PROGRAMS, UNSTATED

METHODS = ["spawn", "forkserver", "fork"]
OPTIONS_OF_GROUPS = {
    "plain": [],
    "flags": ["-O", "-W", "error::UserWarning", "-X", "utf8", "-X", "faulthandler"],
    "terminal": [],
    "coverage": ["-m", "coverage", "run"],
}
COVERAGE_SETTINGS = """
[run]
concurrency = multiprocessing
data_file = {folder}/.coverage
include = */standard_programs.py
"""


@pytest.fixture(scope="module")
def run_group(tmp_path_factory):
    """A function that runs a group of programs once, and returns its folder and its exit code."""

    @functools.cache
    def run(pool, method, group):
        folder = tmp_path_factory.mktemp(f"{pool}-{method}-{group}")
        (folder / ".coveragerc").write_text(COVERAGE_SETTINGS.format(folder=folder))
        python = [sys.executable, *OPTIONS_OF_GROUPS[group]]
        with (
            open(folder / "output", "w") as output,
            running(
                [*python, standard_programs.__file__, pool, method, group],
                cwd=folder,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            ) as process,
        ):
            try:
                # A program gives up first, so that the later ones of its group still run.
                process.wait(3 * PATIENCE_S)
            except subprocess.TimeoutExpired:
                print("The group did not end.", file=output)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        return folder, process.returncode

    return run


def result_of(run_group, pool, method, name):
    folder, _ = run_group(pool, method, PROGRAMS[name][1])
    if (error := folder / name / "error").exists():
        pytest.fail(f"{pool}: {error.read_text()}", pytrace=False)
    if not (result := folder / name / "result").exists():
        pytest.fail(f"{pool}: no result\n{(folder / 'output').read_text()}", pytrace=False)
    return ast.literal_eval(result.read_text())


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("name", PROGRAMS)
@pytest.mark.parametrize("method", METHODS)
def test_a_program_gives_the_result_of_the_standard_pool(run_group, method, name):
    standard = result_of(run_group, "standard", method, name)
    expected = PROGRAMS[name][2][method]
    if expected is not UNSTATED:
        assert standard == expected, "the table is wrong about the standard pool"
    assert result_of(run_group, "ours", method, name) == standard


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("group", OPTIONS_OF_GROUPS)
@pytest.mark.parametrize("method", METHODS)
def test_the_programs_end_without_an_error(run_group, method, group):
    for pool in ("standard", "ours"):
        folder, exit_code = run_group(pool, method, group)
        output = (folder / "output").read_text()
        assert exit_code == 0, f"{pool}: {output}"
        # The standard pool sometimes writes to its closed wakeup pipe at the exit.
        assert pool == "standard" or "Exception ignored" not in output
        assert "leaked" not in output, pool
