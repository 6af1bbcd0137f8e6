"""Send many requests, with only a few open at a time: ``python window.py [ADDRESS]``.

A client that sent them all at once would get a 429 for each request beyond ``client_limit``.
"""

import sys

import msgpack
import zmq

WINDOW = 16

requests = range(5000)
socket = zmq.Context().socket(zmq.DEALER)
socket.linger = 0
socket.rcvtimeo = 105_000  # ms; recv raises zmq.Again if the balancer is gone
socket.connect(sys.argv[1] if len(sys.argv) > 1 else "tcp://127.0.0.1:5555")
sent = received = 0
while received < len(requests):
    if sent < len(requests) and sent - received < WINDOW:
        header = {"id": str(sent)}  # replies come in any order, each with the id of its request
        socket.send_multipart([b"", msgpack.packb(header), msgpack.packb(requests[sent])])
        sent += 1
    else:
        print(msgpack.unpackb(socket.recv_multipart()[-1], strict_map_key=False))
        received += 1
