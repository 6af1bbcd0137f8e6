"""Handlers for the tests of one bad call among good ones."""

import resource


def echo(request):
    return [request]


def holds_itself(request):
    """Return a dict that holds itself, or without a request, the worker's peak memory in MiB."""
    if request is None:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10
    value = {"text": "x" * 1_000_000}
    value["self"] = value
    return value
