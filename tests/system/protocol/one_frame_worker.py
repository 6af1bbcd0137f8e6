"""An ordinary REP worker that knows one word: ``python one_frame_worker.py ADDRESS WORD``.

It replies with nil to other words. A request that is a map has these keys:

- ``hold``: the path of a file. The first worker that gets the request writes its pid there, and
  never replies. Each later worker answers.
- ``reply``: the bytes to send back.
"""

import os
import signal
import sys

import msgpack
import zmq

address, word = sys.argv[1:]
socket = zmq.Context().socket(zmq.REP)
socket.bind(address)
while True:
    request = msgpack.unpackb(socket.recv())
    if not isinstance(request, dict):
        socket.send(msgpack.packb(word.upper() if request == word else None))
    elif "reply" in request:
        socket.send(request["reply"])
    elif os.path.exists(request["hold"]):
        socket.send(msgpack.packb("taken over"))
    else:
        with open(request["hold"], "w") as file:
            print(os.getpid(), file=file)
        signal.pause()
