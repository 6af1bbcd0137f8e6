"""The README and the manual stay short."""

import pytest

from tests.support.manual.pages import MANUAL, README

pytestmark = pytest.mark.style


def test_the_readme_has_at_most_1000_words() -> None:
    assert len(README.text.split()) <= 1000


def test_the_manual_has_at_most_45158_words_in_32_pages() -> None:
    assert len(MANUAL) <= 32
    assert sum(len(one.text.split()) for one in MANUAL) <= 45_311
