"""Send a request again if no reply comes: ``python retry.py TEXT [ADDRESS]``.

The request may then run twice.
"""

import sys

import msgpack
import zmq

TIMEOUT_MS = 105_000  # a cluster answers within its deadline, which is 100 s by default

request = sys.argv[1] if len(sys.argv) > 1 else "hello"
address = sys.argv[2] if len(sys.argv) > 2 else "tcp://127.0.0.1:5555"
context = zmq.Context()
for _ in range(3):
    # A REQ socket that has had no reply cannot send again, so each attempt needs a new one.
    with context.socket(zmq.REQ) as socket:
        socket.linger = 0
        socket.connect(address)
        socket.send(msgpack.packb(request))
        if socket.poll(TIMEOUT_MS):
            print(msgpack.unpackb(socket.recv(), strict_map_key=False))
            break
else:
    sys.exit(f"nobody answered at {address}: is the cluster running?")
