"""A handler whose workers fail during their start, in the way that a variable names.

Except at the import, they fail after they have reported that they are loaded, and before they
answer the balancer. The worker with the number in GOOD_WORKER does not fail.
"""

import os
import signal

from balancer.worker import listening


def _fail(how):
    match how:
        case "import" | "raises":
            raise ValueError("the model is missing")
        case "crashes":
            os.kill(os.getpid(), signal.SIGKILL)
        case "hangs":
            signal.pause()


def _report_and_fail(*arguments):
    _report_ready(*arguments)
    _fail(os.environ["FAILURE"])


if os.environ["WORKER_NUMBER"] != os.environ.get("GOOD_WORKER"):
    if os.environ["FAILURE"] == "import":
        _fail("import")
    _report_ready, listening._report_ready = listening._report_ready, _report_and_fail


def echo(request):
    return request
