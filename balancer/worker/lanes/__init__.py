"""A worker with ``--concurrency``: several requests at once, each in a lane of its own.

Start with ``lane_server.py``.
"""
