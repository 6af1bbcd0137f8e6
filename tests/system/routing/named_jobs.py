"""Functions and methods that calls select by their names."""

from balancer import Decline


def delete(name):
    return f"deleted {name}"


def preview(name):
    if name == "secret":
        raise Decline
    return f"preview of {name}"


def record(path, result):
    """Add a line to the file for each run."""
    with open(path, "a", encoding="utf-8") as file:
        file.write("run\n")
    return result


def lookup(key):
    return {"cached": "from the cache", "blank": ""}.get(key)


class Source:
    def lookup(self, key):
        return {"cached": "from the source", "new": "from the source", "bare": b""}.get(key)


class Archive:
    async def lookup(self, key):
        return "from the archive"


def größe_of_the_monthly_report_for_a_customer(text):
    return len(text)
