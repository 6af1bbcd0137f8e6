"""End a worker together with its subprocesses, remove its temporary files, and limit its memory.

The process that starts a worker keeps a ``Containment`` for it. That process is the cluster's
launcher, or the supervisor of a remote worker. Start with ``containment.py``.
"""
