"""Spell an option as the reader of a message must write it."""


def spelt_for_user(where_to_set: str, *, is_embedded: bool) -> str:
    """Turn a flag into a keyword of ``Cluster`` if a Python program has started the cluster."""
    if is_embedded and where_to_set.startswith("--"):
        return f"Cluster({where_to_set[2:].replace('-', '_')}=...)"
    return where_to_set
