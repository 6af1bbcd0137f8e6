"""Send requests at a steady rate until standard input ends. Half of them have ``once``.

The arguments are the key file, which may be empty, and the addresses. Each line of the output has
the result of one request as JSON.
"""

import asyncio
import json
import select
import sys
import time
from random import Random

from balancer.client import AsyncClient

RATE_PER_S = 50
TIMEOUT_S = 60
TEXT = "Quartz jugs, five boxing wizards, 0123456789."
"""No part of it occurs in a handshake or a header."""


async def ask(client, number, once):
    request, sent_at = {"number": number, "once": once, "text": TEXT}, time.monotonic()
    reply = await client.send(request, once=once)
    is_answered = reply.status == 200 and reply.body["request"] == request
    result = {"number": number, "once": once, "worker": is_answered and reply.body["worker"]}
    result |= {"reason": reply.reason, "may_have_run": reply.may_have_run, "error": reply.error}
    result |= {"sent_at": sent_at, "took_s": time.monotonic() - sent_at}
    print(json.dumps(result), flush=True)


async def main(key, *addresses):
    dice, calls, started_at = Random(0), [], time.monotonic()
    async with AsyncClient(addresses, key=key or None, timeout=TIMEOUT_S) as client:
        while not select.select([sys.stdin], [], [], 0)[0]:
            calls.append(asyncio.create_task(ask(client, len(calls), dice.random() < 0.5)))
            await asyncio.sleep(started_at + len(calls) / RATE_PER_S - time.monotonic())
        await asyncio.gather(*calls)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
