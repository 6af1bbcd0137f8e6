"""Run the workers on the machines of a Dask cluster. Requests never pass through Dask.

The launcher starts ``engine`` as a process. It asks the scheduler for the Dask
workers, and keeps a connection (``hosts``) to an agent inside each of them (``agent``). An agent
starts and stops worker processes as ``placement`` decides. When its connection ends, it kills them
and removes its files. The scheduler holds only one task, which keeps it from being idle.
"""
