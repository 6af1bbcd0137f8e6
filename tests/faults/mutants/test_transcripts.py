"""Transcripts and stories catch the planted bugs that few seeds reach."""

import pytest

from tests.faults.mutants.planting import planted
from tests.faults.mutants.table import Mutant
from tests.faults.mutants.table_of_ranges import RARE_IN_RANGES
from tests.support.core import story
from tests.unit.router.core.scheduling import test_own_process
from tests.unit.router.core.transcripts.transcript import play, transcripts

MUTANTS = [
    Mutant(name, file, old, new)
    for file, bugs in RARE_IN_RANGES.items()
    for name, (old, new) in bugs.items()
]


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_a_transcript_differs(mutant, monkeypatch):
    texts = [path.read_text("utf-8") for path in transcripts() if path.stem.startswith("range_")]
    assert all(play(text) == text for text in texts)
    monkeypatch.setattr(story, "Dispatcher", planted(mutant))
    assert any(play(text) != text for text in texts)


@pytest.mark.parametrize(
    ("file", "old", "new"),
    [
        ("pools/all_pools.py", "            lane.is_streaming = False\n", ""),
        ("scheduling/own_process.py", "len(worker.at_work()) > _count_late(worker)", "worker.load"),
    ],
)
def test_a_story_of_suspects_differs(file, old, new, monkeypatch):
    monkeypatch.setattr(story, "Dispatcher", planted(Mutant("it", file, old, new)))
    with pytest.raises(AssertionError):
        test_own_process.test_a_suspect_waits_for_no_late_request_and_no_stream_that_has_ended()
