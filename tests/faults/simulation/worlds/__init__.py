"""Everything around the core: simulated clients, worker processes, the launcher, and faults.

``scenario.py`` draws the setting of a seed, and ``world.py`` has its clock. ``lanes.py``,
``ranges.py``, ``streaming.py`` and ``cancelling.py`` each extend the plain simulation by one
feature. ``worlds.py`` chooses the kind of world for a seed.
"""
