"""A job, and a server for it on a plain ROUTER socket of libzmq: ``ADDRESS FOLDER [SECRET]``."""

import sys
import time
from pathlib import Path

import msgpack
import zmq


def work(job):
    """Return the job's name, once the test has opened its gate."""
    _begin(job)
    while not _may_end(job):
        time.sleep(0.01)
    return job["name"]


def _begin(job):
    Path(job["folder"], f"begun-{job['name']}").touch()


def _may_end(job):
    return Path(job["folder"], f"gate-{job['name']}").exists()


def serve(address, folder, secret=None):
    """Run all jobs at once. The files ``handshakes`` and ``open`` tell the test how far it is."""
    router = zmq.Context().socket(zmq.ROUTER)
    # Otherwise the result would depend on how soon libzmq notices the end of the old connection.
    router.router_handover = True
    if secret:
        router.curve_server, router.curve_secretkey = True, secret.encode()
    monitor = router.get_monitor_socket(zmq.EVENT_HANDSHAKE_SUCCEEDED)
    router.bind(address)
    running, handshakes = [], 0
    while True:
        has_request = router.poll(20)
        for envelope, job in [one for one in running if _may_end(one[1])]:
            router.send_multipart([*envelope, msgpack.packb({"body": job["name"]})])
            running.remove((envelope, job))
        # A connection is counted before its job begins, or a test could take it for a later one.
        while monitor.poll(0):
            monitor.recv_multipart()
            handshakes += 1
        _write(folder, "handshakes", handshakes)
        if has_request:
            *envelope, payload = router.recv_multipart()
            running.append((envelope, job := msgpack.unpackb(payload)))
        _write(folder, "open", len(running))
        if has_request:
            _begin(job)


def _write(folder, name, number):
    Path(folder, "next").write_text(str(number))
    Path(folder, "next").replace(Path(folder, name))


if __name__ == "__main__":
    serve(*sys.argv[1:])
