"""Name the fix if a program confuses ``with`` and ``async with``.

Type checkers do not see these methods, so they still report the mistake.
"""

from typing import TYPE_CHECKING, NoReturn


class NeedsWith:
    """A base class for what blocks."""

    if not TYPE_CHECKING:

        def __aenter__(self, *_: object) -> NoReturn:
            name = type(self).__name__
            raise TypeError(f"write 'with {name}(…)'; for calls with await, use an AsyncClient")

        __aexit__ = __aenter__


class NeedsAsyncWith:
    """A base class for what uses asyncio."""

    if not TYPE_CHECKING:

        def __enter__(self, *_: object) -> NoReturn:
            raise TypeError("write 'async with AsyncClient(…)', or use a Client")

        __exit__ = __enter__
