"""The load of ``callers.py``: ``ADDRESS tasks|threads|map COUNT`` prints the answers a second.
``ADDRESS worker`` answers the requests of NATS."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import repeat, takewhile
from time import monotonic

import msgpack

BODY, WARM_UP_S, SECONDS = "x" * 100, 0.1, 0.5


def bodies(seconds):
    ends_at = monotonic() + seconds
    return takewhile(lambda _: monotonic() < ends_at, repeat(BODY))


async def answer_nats(address):
    import nats

    async def echo(message):
        await message.respond(msgpack.packb(msgpack.unpackb(message.data)))

    await (await nats.connect(address)).subscribe("echo", "workers", cb=echo)
    await asyncio.Event().wait()


async def rate_of_tasks(address, count):
    if address.startswith("nats:"):
        import nats

        client = await nats.connect(address)

        async def call(body):
            return msgpack.unpackb((await client.request("echo", msgpack.packb(body), 30)).data)
    else:
        from balancer import AsyncClient

        client = AsyncClient(address)
        call = client.call

    async def caller(seconds):
        return sum([await call(body) == BODY for body in bodies(seconds)])

    await call(BODY)
    for seconds in (WARM_UP_S, SECONDS):
        began_at = monotonic()
        answers = sum(await asyncio.gather(*[caller(seconds) for _ in range(count)]))
        rate = answers / (monotonic() - began_at)
    await client.close()
    return rate


def rate_of_client(address, kind, count):
    from balancer import Client

    def caller(seconds):
        if kind == "map":
            return sum(one == BODY for one in client.map(bodies(seconds), window=count))
        return sum(client.call(body) == BODY for body in bodies(seconds))

    with Client(address) as client, ThreadPoolExecutor(count) as threads:
        client.call(BODY)
        for seconds in (WARM_UP_S, SECONDS):
            began_at = monotonic()
            answers = sum(threads.map(caller, [seconds] * (1 if kind == "map" else count)))
            rate = answers / (monotonic() - began_at)
    return rate


if __name__ == "__main__":
    address, kind, *count = sys.argv[1:]
    if kind == "worker":
        asyncio.run(answer_nats(address))
    elif kind == "tasks":
        print(asyncio.run(rate_of_tasks(address, int(count[0]))))
    else:
        print(rate_of_client(address, kind, int(count[0])))
