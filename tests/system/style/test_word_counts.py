"""The README and the manual stay short."""

import pytest

from tests.support.manual.pages import MANUAL, README

pytestmark = pytest.mark.style


def test_the_readme_has_at_most_1000_words() -> None:
    assert len(README.text.split()) <= 1000


def test_the_guides_have_at_most_21000_words() -> None:
    guides = [one for one in MANUAL if one.path.parent.name == "guides"]
    assert 0 < sum(len(one.text.split()) for one in guides) <= 21_000


def test_the_manual_has_at_most_45500_words() -> None:
    assert sum(len(one.text.split()) for one in MANUAL) <= 45_500
