"""Key files for tests."""

from balancer.protocol.net.keys.key_file import format_line


def write_keys(path, *secrets):
    """Replace the file in one step, and return its path as text."""
    new = path.with_suffix(".new")
    new.touch(0o600)
    new.write_text("".join(map(format_line, secrets)))
    return str(new.replace(path))
