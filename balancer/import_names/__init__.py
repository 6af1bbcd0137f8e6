"""Older names of this package: ``workers`` and ``run_cluster``, where a project has no such module.

``_failover_cluster.py`` has every Python of an environment look here for these names after all
other places. The folder itself is on no search path. Do not rename it: each editable install has a
copy of that file, which looks for this name and which ``git pull`` does not update.
"""
