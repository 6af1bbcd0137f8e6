"""Send requests at a steady rate until standard input ends. Half of them have ``once``.

The arguments are the key file, which may be empty, and the addresses of each client, joined by
commas. Each line of the output has the result of one request as JSON.
"""

import json
import sys
import threading
import time
from contextlib import ExitStack
from random import Random

from balancer import Client
from tests.support.load import Load
from tests.support.waiting import PATIENCE_S

RATE_PER_S = 50
OPEN_MAX = 16
"""On a machine that is too slow for the rate, more would only wait until their deadline."""
TEXT = "Quartz jugs, five boxing wizards, 0123456789."
"""No part of it occurs in a handshake or a header."""


def main(key, *lists):
    output = threading.Lock()

    def send(number):
        once = Random(number).random() < 0.5
        request, sent_at = {"number": number, "once": once, "text": TEXT}, time.monotonic()
        reply = clients[number % len(clients)].send(request, once=once)
        is_answered = reply.status == 200 and reply.body["request"] == request
        result = {"number": number, "once": once, "worker": is_answered and reply.body["worker"]}
        result |= {"reason": reply.reason, "may_have_run": reply.may_have_run, "error": reply.error}
        result |= {"process": is_answered and reply.body.get("process")}
        result |= {"sent_at": sent_at, "took_s": time.monotonic() - sent_at}
        with output:
            print(json.dumps(result), flush=True)
        return reply

    with ExitStack() as stack:
        clients = [Client(one.split(","), key=key or None, timeout=PATIENCE_S) for one in lists]
        for client in clients:
            stack.enter_context(client)
        load = stack.enter_context(Load(send, at_once=OPEN_MAX, rate_per_s=RATE_PER_S))
        sys.stdin.read()
    assert len(load.replies) == load.sent, load.endings


if __name__ == "__main__":
    main(*sys.argv[1:])
