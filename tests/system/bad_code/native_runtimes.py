"""A real JVM and wasmtime keep their signal handlers in a worker."""

import pytest

from tests.system.bad_code.kinds_of_workers import results_in

pytestmark = pytest.mark.native_runtimes

MODULE = "tests.system.bad_code.runtime_jobs"


@pytest.mark.parametrize("kind", ["plain", "async", "lanes", "ASGI", "remote", "spawn"])
def test_both_runtimes_handle_their_faults(kind, tmp_path):
    assert results_in(kind, MODULE, tmp_path, count=10) == [["trap", "null pointer"]] * 10


def test_wasmtime_handles_its_traps_in_a_forked_worker(tmp_path, monkeypatch):
    monkeypatch.setenv("WITHOUT_JVM", "1")
    assert results_in("fork", MODULE, tmp_path, count=10) == [["trap", False]] * 10
