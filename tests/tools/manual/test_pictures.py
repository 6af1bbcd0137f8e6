"""The commands that make the README's pictures."""

from xml.etree import ElementTree

import pytest

from tests.support.waiting import NEVER_S
from tests.tools.manual import recording, screenshot


def last_frame(svg: str) -> list[str]:
    groups = ElementTree.fromstring(svg).iterfind("{*}g[@opacity='1']")
    return [text.text for group in groups for text in group.iterfind("{*}text")]


def test_a_new_recording_ends_as_the_stored_one_does(monkeypatch):
    monkeypatch.setattr(recording, "BENCH", f"{recording.BENCH} --timeout {NEVER_S}s")
    for svg in recording.as_svg(recording.record(3)), recording.PICTURE.read_text("utf-8"):
        texts = last_frame(svg)
        assert "WORKER" in texts
        assert any(map(recording.NO_LOSS.fullmatch, texts))
        assert not any(text.startswith("▕") for text in texts), "the progress bar has gone"


def test_a_run_with_failed_requests_is_not_recorded(monkeypatch):
    monkeypatch.setattr(recording, "BENCH", f"{recording.BENCH} --timeout 10ms")
    with pytest.raises(RuntimeError, match="bench ended with"):
        recording.record(3)


def test_a_new_screenshot_is_a_png_as_wide_as_the_stored_one(monkeypatch):
    monkeypatch.setattr(screenshot, "BENCH", screenshot.BENCH.replace("15s", "1s"))
    header_and_width = slice(20)
    new = screenshot.screenshot(kills=1)
    assert new[header_and_width] == screenshot.PICTURE.read_bytes()[header_and_width]
