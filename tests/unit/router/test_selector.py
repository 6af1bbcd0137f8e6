"""Who has news, and who may wait; what is unregistered leaves nothing behind."""

import socket
import weakref
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial
from selectors import EVENT_READ, EVENT_WRITE

import pytest

from balancer.router.selector import PrioritySelector
from tests.support.processes import descriptors

Ends = tuple[socket.socket, socket.socket]


@pytest.fixture
def pairs() -> Iterator[list[Ends]]:
    with ExitStack() as stack:
        made = [socket.socketpair() for _ in range(3)]
        for pair in made:
            for end in pair:
                stack.enter_context(end)
        yield made


class Called(list[str]):
    """Who was called back, in alphabetical order."""

    def by(self, selector: PrioritySelector, *, urgent_only: bool = False) -> list[str]:
        self.clear()
        has_news = selector.run_callbacks(0, urgent_only=urgent_only)
        assert has_news == bool(self)
        return sorted(self)


def test_ready_descriptors_are_called_back_and_urgent_only_skips_those_of_low_priority(
    pairs: list[Ends],
) -> None:
    called = Called()
    with closing(PrioritySelector()) as selector:
        for name, (near, _) in zip("abc", pairs, strict=True):
            register = selector.register_low_priority if name == "a" else selector.register
            register(near, EVENT_READ, partial(called.append, name))
            assert called.by(selector) == called.by(selector, urgent_only=True) == []
        pairs[0][1].send(b"x")
        assert (called.by(selector), called.by(selector, urgent_only=True)) == (["a"], [])
        for _, far in pairs[1:]:
            far.send(b"x")
        assert called.by(selector) == ["a", "b", "c"]
        assert called.by(selector, urgent_only=True) == ["b", "c"]
        assert {key.fd for key, _ in selector.select(0)} == {near.fileno() for near, _ in pairs}


def test_a_descriptor_unregistered_by_another_callback_is_not_called_back(
    pairs: list[Ends],
) -> None:
    called: list[socket.socket] = []
    with closing(PrioritySelector()) as selector:

        def end_all_others(near: socket.socket) -> None:
            called.append(near)
            for other, _ in pairs:
                if other is not near:
                    selector.unregister(other)

        for near, far in pairs:
            selector.register(near, EVENT_READ, partial(end_all_others, near))
            far.send(b"x")
        assert selector.run_callbacks(0)
        assert len(called) == 1


@pytest.mark.parametrize("method", ["register", "register_low_priority"])
def test_a_registration_can_be_modified_and_unregistering_releases_its_callback(
    pairs: list[Ends], method: str
) -> None:
    called = Called()

    def note() -> None:
        called.append("readable")

    near, _ = pairs[0]
    with closing(PrioritySelector()) as selector:
        getattr(selector, method)(near, EVENT_READ, note)
        assert called.by(selector) == []
        selector.modify(near, EVENT_WRITE, partial(called.append, "writable"))
        assert called.by(selector) == ["writable"]
        selector.modify(near, EVENT_READ, note)
        selector.unregister(near)
        assert called.by(selector) == called.by(selector, urgent_only=True) == []
        kept = weakref.ref(note)
        del note
        assert kept() is None


def test_a_closed_selector_leaks_no_descriptor() -> None:
    before = descriptors()
    PrioritySelector().close()
    assert descriptors() <= before
