"""A handler whose answers are large, and begin when the test says so."""

import atexit
import os
import time

from balancer import replace_worker


def answer(request):
    with open(f"{request['gate']}.runs", "a") as runs:
        runs.write("x")
    atexit.register(os.write, 2, b"atexit has run\n")
    while not os.path.exists(request["gate"]):
        time.sleep(0.01)
    if request.get("replace"):
        replace_worker("the test asks for it")
    return bytes(request["size_bytes"])
