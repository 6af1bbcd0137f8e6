"""The work that every request asks for."""

import os
import signal


def result_of(request):
    return [request["number"], request["data"][::-1]]


def handle(request):
    """Return the result. If the request's ``kill_file`` exists, remove it and die instead."""
    if os.path.exists(request.get("kill_file", "")):
        os.remove(request["kill_file"])
        os.kill(os.getpid(), signal.SIGKILL)
    return result_of(request)
