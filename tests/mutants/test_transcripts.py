"""The transcripts of ranges catch the planted bugs that few seeds reach."""

import pytest

from tests.core import story
from tests.mutants.planting import planted
from tests.mutants.table import Mutant
from tests.mutants.table_of_ranges import RARE_IN_RANGES
from tests.scenarios.transcript import play, transcripts

pytestmark = pytest.mark.system

MUTANTS = [
    Mutant(name, file, old, new)
    for file, slips in RARE_IN_RANGES.items()
    for name, (old, new) in slips.items()
]


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_a_transcript_differs(mutant, monkeypatch):
    texts = [path.read_text("utf-8") for path in transcripts() if path.stem.startswith("range_")]
    assert all(play(text) == text for text in texts)
    monkeypatch.setattr(story, "Dispatcher", planted(mutant))
    assert any(play(text) != text for text in texts)
