"""The router, also called the balancer: the process that forwards requests to workers, and fails
over.

``clients/`` has the ROUTER socket, and ``links/`` a REQ socket for each worker. ``core/`` makes all
decisions, and ``reports/`` counts and logs them. Start with ``loop.py``.
"""
