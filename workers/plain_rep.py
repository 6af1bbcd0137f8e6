"""A worker that is only a REP socket: ``python workers/plain_rep.py [ADDRESS]``.

It needs only pyzmq and msgpack. Name its address in the ``endpoints`` of a pool.
"""

import sys

import msgpack
import zmq

if __name__ == "__main__":
    socket = zmq.Context().socket(zmq.REP)
    socket.bind(sys.argv[1] if len(sys.argv) > 1 else "tcp://127.0.0.1:6001")
    while True:
        header, payload = socket.recv_multipart()
        try:
            request = msgpack.unpackb(payload)
        except ValueError:  # the balancer does not check a payload
            request = None
        # After an empty reply, the balancer asks the next worker.
        socket.send(msgpack.packb("hi") if request == "hello" else b"")
