"""A user's script: it asks one part of the package for the square root of 9.

Its last line of output is the answer, or the exception that it got.
"""

import math
import sys


def cluster():
    from balancer import Cluster

    with Cluster("math:sqrt", workers=2, runtime_dir=".") as started:
        return started.call(9)


def executor():
    from balancer import Executor

    with Executor(2) as pool:
        return pool.submit(math.sqrt, 9).result()


def client(addresses, key=None):
    from balancer import Client

    with Client(addresses.split(), key=key, timeout=10) as connected:
        return connected.call(9)


def async_client(addresses, key=None):
    import asyncio

    from balancer import AsyncClient

    async def call():
        async with AsyncClient(addresses.split(), key=key, timeout=10) as connected:
            return await connected.call(9)

    return asyncio.run(call())


if __name__ == "__main__":
    try:
        print(f"answer: {globals()[sys.argv[1]](*sys.argv[2:])}")
    except Exception as error:
        print(f"raised: {type(error).__name__}: {str(error)!r}")
        sys.exit(1)
