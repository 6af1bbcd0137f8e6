"""The handler of the cluster that gets broken connections."""

FORBIDDEN = "a request of a refused peer has run"


def echo(request):
    if isinstance(request, str) and request == FORBIDDEN:
        print(FORBIDDEN, flush=True)
    return [request]
