"""The launcher: the process that starts, watches, replaces and stops all others of a cluster.

``remote/`` and ``dask/`` do the same for workers on other machines. Start with ``launcher.py``.
"""
