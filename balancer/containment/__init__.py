"""End what a bad request has started, together with its worker: programs, files and memory.

A worker's *programs* are all processes that its handler has started, directly or not. The launcher
and the supervisor of a remote worker each keep a ``Containment`` for every worker process. Start
with ``containment.py``.
"""
