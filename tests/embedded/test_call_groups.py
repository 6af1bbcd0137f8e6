"""The parts with which short calls share a request: the journal, the sizes and the files."""

import os
from pathlib import Path

import pytest

from balancer.embedded.call_groups import BUDGET_S, CALLS_MAX, LATEST, GroupSizes
from balancer.embedded.call_journal import Journal, JournalWriter
from balancer.embedded.pickle_files import dumps_apart, loads_apart, remove_file
from tests.embedded import calls

# --- the journal ----------------------------------------------------------------------------------


@pytest.fixture
def journal(tmp_path: Path) -> Journal:
    return Journal(str(tmp_path / "journal"))


def test_the_journal_tells_what_has_run_and_what_runs(journal: Journal) -> None:
    assert not journal.has_begun
    worker = JournalWriter(journal.path)
    assert journal.has_begun
    assert worker.may_begin(b"")
    assert worker.may_begin(b"first")
    assert worker.may_begin(b"")
    assert journal.stop() == ([b"first", b""], True)


def test_no_call_begins_after_the_mark(journal: Journal) -> None:
    worker = JournalWriter(journal.path)
    assert worker.may_begin(b"")
    assert journal.stop() == ([], True)
    assert not worker.may_begin(b"first")
    assert journal.stop() == ([b"first"], False)


def test_a_mark_before_the_first_call_stops_all(journal: Journal) -> None:
    assert journal.stop() == ([], False)
    assert not JournalWriter(journal.path).may_begin(b"")


def test_a_worker_runs_nothing_of_a_group_that_another_one_has(journal: Journal) -> None:
    assert JournalWriter(journal.path).may_begin(b"")
    assert not JournalWriter(journal.path).may_begin(b"")


def test_a_record_that_was_cut_off_does_not_count(journal: Journal) -> None:
    worker = JournalWriter(journal.path)
    assert worker.may_begin(b"")
    assert worker.may_begin(b"first")
    assert worker.may_begin(b"second")
    os.truncate(journal.path, os.path.getsize(journal.path) - 1)
    assert journal.stop().outcomes == [b"first"]


# --- sizes ----------------------------------------------------------------------------------------


def test_groups_grow_with_short_calls_and_shrink_with_long_ones() -> None:
    sizes = GroupSizes(workers=2)
    assert sizes.next(1000) == 1  # nothing is known yet
    for _ in range(LATEST):
        sizes.record(BUDGET_S / 20, calls=1)
    assert sizes.next(1000) == 20
    assert sizes.next(12) == 3  # two groups for each worker
    assert sizes.next(0) == 1
    for _ in range(LATEST):
        sizes.record(0.0, calls=10)
    assert sizes.next(100_000) == CALLS_MAX
    sizes.record(1.0, calls=10)
    assert sizes.next(1000) == 1


# --- files ----------------------------------------------------------------------------------------


def test_large_arrays_go_through_a_file_and_can_be_changed(tmp_path: Path) -> None:
    data = bytearray(range(250)) * 10_000
    pickled = dumps_apart((calls.Array(data), "a" * 2_000_000), tmp_path)
    assert len(pickled) < 1000
    array, text = loads_apart(pickled)
    remove_file(pickled)
    assert not [*tmp_path.iterdir()]
    assert (array.data, len(text)) == (data, 2_000_000)
    array.data[0] = 7
    assert array.data[:2] == b"\7\1"


def test_what_no_file_can_hold_is_sent_in_the_message(tmp_path: Path) -> None:
    array = calls.Array(bytearray(2_000_000))
    assert loads_apart(dumps_apart(array, tmp_path / "missing")).data == array.data
