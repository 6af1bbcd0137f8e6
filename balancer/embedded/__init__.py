"""Clusters that Python programs start for themselves: ``cluster.py`` and ``executor.py``."""

from balancer.supported_systems import refuse_windows

refuse_windows()
