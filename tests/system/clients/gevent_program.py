"""A program that uses a ``Client`` under each of gevent's ways to patch, in one fork for each.

Its arguments are the cluster's address and the moment of the patch. It prints the ways that fail.
"""

import faulthandler
import importlib
import itertools
import os
import sys
import threading
import traceback

import gevent.monkey

MODULES = ("thread", "select", "queue", "socket")
ADDRESS, MOMENT, PATIENCE_S, NEVER_S = *sys.argv[1:3], *map(float, sys.argv[3:])


def import_client():
    from balancer import Client
    from balancer.client.connection import thread_connection

    # A waiting thread looks around every second, which would hide that nobody has woken it.
    thread_connection.SLEEP_MAX_S = NEVER_S
    return Client


def connect():
    return import_client()(ADDRESS, timeout=NEVER_S)


def ask(client, n):
    return client.call(n), client.submit(n).result(), *client.map([n]), *client.stream(n)


def ask_in_threads(client):
    answers = {}
    threads = [
        threading.Thread(target=lambda n=n: answers.update({n: ask(client, n)})) for n in range(4)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert answers == {n: (n,) * 4 for n in range(4)}


def ask_in_greenlets(client):
    greenlets = [gevent.spawn(ask, client, n) for n in range(4)]
    assert [one.get() for one in greenlets] == [(n,) * 4 for n in range(4)]


def ask_in_thread_pool(client):
    results = [gevent.get_hub().threadpool.spawn(ask, client, n) for n in range(8)]
    ask_in_greenlets(client)
    assert [one.get() for one in results] == [(n,) * 4 for n in range(8)]


def pass_a_waiting_greenlet(client):
    gate = f"gate-{os.getpid()}"
    waiting = gevent.spawn(client.call, gate)
    greenlets = [gevent.spawn(client.call, n) for n in range(4)]
    assert [one.get() for one in greenlets] == [0, 1, 2, 3]
    open(gate, "w").close()
    assert waiting.get() == gate


def close_as_a_greenlet_begins_to_wait(addresses):
    for _ in range(5):
        client = import_client()(addresses, timeout=NEVER_S)
        client.call(0)
        waiting = gevent.spawn(client.send, 1)
        gevent.sleep(0)
        client.close()
        assert waiting.get().status in (200, 503)


def use_client(patch):
    if MOMENT == "after a call":
        client = connect()
        client.call(0)
        patch()
    else:
        patch()
        client = connect()
    if any(map(gevent.monkey.is_module_patched, ("threading", "select"))):
        pass_a_waiting_greenlet(client)
    assert ask(client, 0) == (0,) * 4
    ask_in_greenlets(client)
    ask_in_threads(client)
    ask_in_thread_pool(client)
    client.close()
    close_as_a_greenlet_begins_to_wait([ADDRESS])
    close_as_a_greenlet_begins_to_wait([ADDRESS, "ipc://nobody"])


def works(patch):
    if pid := os.fork():
        return os.waitpid(pid, 0)[1] == 0
    faulthandler.dump_traceback_later(PATIENCE_S, exit=True)
    try:
        use_client(patch)
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


if __name__ == "__main__":
    if MOMENT != "before the import":
        import_client()
    for switches in itertools.product((True, False), repeat=len(MODULES)):
        way = dict(zip(MODULES, switches, strict=True))
        if not works(lambda way=way: gevent.monkey.patch_all(**way)):
            print(way, flush=True)
    if not works(lambda: importlib.import_module("grequests")):
        print("grequests")
