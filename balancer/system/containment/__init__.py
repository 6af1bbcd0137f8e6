"""End a worker together with its subprocesses, remove its temporary files, and limit its memory.

In this package, a worker's *programs* are its subprocesses: all processes that its handler has
started, directly or not. The process that starts a worker keeps a ``Containment`` for it. That
process is the cluster's launcher, or the supervisor of a remote worker. Start with
``containment.py``.
"""
