"""A seeded world around the real core: clients, workers and faults in virtual time.

In a quarter of the seeds, workers take several requests at once (``lanes.py``).
``python -m tests.faults.simulation --seed 7`` replays the seed 7 and prints what happened.
"""
