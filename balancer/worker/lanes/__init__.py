"""A worker with ``--concurrency``: several requests at once, each in a lane of its own.

A *lane* is the place of one request in such a worker. Start with ``lane_server.py``.
"""
