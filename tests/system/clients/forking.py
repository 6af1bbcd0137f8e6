"""Programs that fork beside a client: ``python -m tests.system.clients.forking PROGRAM``."""

import asyncio
import multiprocessing
import os
import selectors
import signal
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from pathlib import Path

from balancer import AsyncClient, Cluster, Unavailable, task
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until


class Jobs:
    @task
    def echo(self, value):
        return value

    @task
    def wait_for(self, path):
        Path("began").touch()
        return wait_until(Path(path).exists)

    @task
    def count(self, limit):
        yield from range(limit)


def start_child(work):
    """Run the function in a forked child. Return a function that waits for its success."""
    if (pid := os.fork()) == 0:
        signal.alarm(int(PATIENCE_S))
        try:
            work()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)

    def join():
        assert os.waitpid(pid, 0)[1] == 0

    return join


@contextmanager
def raising(kind, text):
    message = "nothing was raised"
    try:
        yield
    except kind as error:
        message = str(error)
    assert text in message, message


def call_in_each_way(value):
    echo = cluster.function("echo", once=True)
    answers = [echo(value), echo.submit(value).result(), *echo.map([value]), *echo.stream(value)]
    assert answers == [value] * 4


def pool_beside_calling_threads():
    def keep_calling(name):
        while not is_done.is_set():
            call_in_each_way(name)

    is_done = threading.Event()
    call_in_each_way("first")
    with ThreadPoolExecutor(2) as threads:
        callers = threads.map(keep_calling, "ab")
        try:
            with multiprocessing.get_context("fork").Pool(2, maxtasksperchild=1) as pool:
                pool.map_async(call_in_each_way, range(10), 1).get(PATIENCE_S)
        finally:
            is_done.set()
        list(callers)


def open_work_stays_with_the_parent():
    def in_child():
        assert done.result() == 1
        assert not wait(futures[1:]).not_done
        for read in (futures[0].result, futures[1].result, results.__next__, chunks.__next__):
            with raising(RuntimeError, "began before a fork"):
                read()
        futures[0].cancel()
        assert not called_back
        with cluster:
            assert cluster.call.echo(2) == 2
            assert list(unread) == [0, 1]

    wait([done := cluster.submit.echo(1)])
    futures, called_back = [cluster.submit.wait_for("go") for _ in range(2)], []
    futures[0].add_done_callback(called_back.append)
    results = cluster.map.wait_for([".", "go"])
    chunks, unread = cluster.stream.count(3), cluster.stream.count(2)
    assert (next(results), next(chunks)) == (True, 0)
    with ThreadPoolExecutor(1) as other_thread:  # it holds a future's lock during the fork
        other_thread.submit(futures[0]._condition.acquire).result()
        join = start_child(in_child)
        other_thread.submit(futures[0]._condition.release)
    join()
    Path("go").touch()
    assert [*(one.result() for one in futures), *results, *chunks] == [True, True, True, 1, 2]


def async_client():
    async def read():
        return await anext(chunks)

    def in_child():
        assert asyncio.run(client.call.echo(1)) == 1
        with raising(RuntimeError, "began before a fork"):
            asyncio.run(read())
        asyncio.run(client.close())

    client = AsyncClient(cluster.address, timeout=NEVER_S)
    with asyncio.Runner() as runner:
        chunks = client.stream.count(2)
        assert runner.run(read()) == 0
        start_child(in_child)()
        assert runner.run(read()) == 1
        runner.run(client.close())


def child_runs_its_parents_loop():
    async def connection():
        return client._connection_of_loop()

    def in_child():
        assert loop.run_until_complete(connection()) is not of_parent
        assert loop.run_until_complete(client.call.echo(2)) == 2

    client = AsyncClient(cluster.address, timeout=NEVER_S)
    # With epoll, the child's sockets would also be registered in the parent's loop.
    with closing(asyncio.SelectorEventLoop(selectors.PollSelector())) as loop:
        assert loop.run_until_complete(client.call.echo(1)) == 1
        of_parent = loop.run_until_complete(connection())
        start_child(in_child)()
        assert loop.run_until_complete(client.call.echo(3)) == 3
        loop.run_until_complete(client.close())


def daemon_closes_its_descriptors():
    def in_child():
        os.closerange(3, 256)
        with cluster:
            call_in_each_way(1)

    start_child(in_child)()


def cluster_is_killed():
    def in_child():
        for _ in ("while the call runs", "before the call"):
            with raising(Unavailable, "start the Cluster after the fork"):
                cluster.call.wait_for("never")
        with Cluster(Jobs, workers=1) as own:
            assert own.call.echo(1) == 1

    join = start_child(in_child)
    wait_until(Path("began").exists)
    os.kill(cluster.status()["cluster"]["launcher_pid"], signal.SIGKILL)
    join()


def child_changes_its_user():
    def in_child():
        os.setuid(54321)
        with raising(Unavailable, "belongs to another user"):
            cluster.call.echo(1)

    assert cluster.call.echo(1) == 1
    start_child(in_child)()


def closed_stays_closed():
    def in_child():
        with raising(RuntimeError, "the client is closed"):
            cluster.call(1)

    cluster.close()
    start_child(in_child)()


if __name__ == "__main__":
    with Cluster(Jobs, workers=1, concurrency=8, timeout=NEVER_S, try_timeout=NEVER_S) as cluster:
        globals()[sys.argv[1]]()
    print("done")
