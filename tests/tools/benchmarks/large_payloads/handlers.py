"""What the contestants run. Run this as ``PORT WORKERS`` for mosec."""

import logging
import sys
import warnings
from enum import Enum

from balancer import register_type

State = register_type(Enum("State", "NEW PAID SENT"))


def echo(value):
    return value


def inference(file: bytes):
    """Return the file's size if its first byte is 0, and otherwise the file."""
    return file if file[0] else b"%d" % len(file)


if __name__ in ("__main__", "__mp_main__"):
    import mosec

    logging.disable(logging.INFO)
    warnings.filterwarnings("ignore", "IPC data")

    class Worker(mosec.Worker):
        serialize = deserialize = staticmethod(echo)

        def forward(self, data):
            return inference(data)


if __name__ == "__main__":
    port, workers = sys.argv[1:]
    sys.argv += f"--address 127.0.0.1 --port {port} --log-level error --timeout 30000".split()
    server = mosec.Server()
    server.append_worker(Worker, num=int(workers))
    server.run()
