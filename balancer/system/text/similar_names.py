"""Find the name that a user has misspelt or abbreviated, for "did you mean" in messages."""

from collections.abc import Collection
lazy import difflib

SIMILARITY_MIN = 0.8
"""The least similarity, as difflib measures it, at which a word counts as a misspelling of a name.
difflib's default of 0.6 also matches unrelated words."""
ABBREVIATION_CHARACTERS_MIN = 3
TYPO_CHARACTERS_MIN = 4


def intended_name(word: str, names: Collection[str]) -> str | None:
    """Return the name of which ``word`` is a misspelling, or else the only name that begins with
    ``word``. Return None if there is neither. A word of fewer than three characters counts as no
    abbreviation."""
    misspelt = difflib.get_close_matches(word, names, n=1, cutoff=SIMILARITY_MIN)
    misspelt += [name for name in names if _is_typo(word, name)]
    if misspelt:
        return misspelt[0]
    longer = [name for name in names if name.startswith(word)]
    return longer[0] if len(longer) == 1 and len(word) >= ABBREVIATION_CHARACTERS_MIN else None


def _is_typo(word: str, name: str) -> bool:
    """Return True if ``word`` has at least four letters, and is ``name`` with one wrong letter or
    with two letters swapped. difflib misses such a typo in a short word, where it lowers the
    similarity below SIMILARITY_MIN."""
    if len(word) != len(name) or len(word) < TYPO_CHARACTERS_MIN:
        return False
    pairs = [(typed, right) for typed, right in zip(word, name, strict=True) if typed != right]
    return len(pairs) == 1 or (len(pairs) == 2 and pairs[0] == pairs[1][::-1])
