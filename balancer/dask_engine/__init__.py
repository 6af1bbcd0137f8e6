"""Run the workers on the machines of a Dask cluster. Requests never pass through Dask.

The launcher starts ``engine`` as a process. It asks the scheduler for the Dask
workers, and keeps a connection (``hosts``) to an agent inside each of them (``agent``). An agent
starts and stops worker processes as ``placement`` decides. When its connection ends, it kills them
and removes its files. The scheduler holds only one task, which keeps it from being idle.

The secret for the workers' connections goes directly to each agent, which keeps it in a file with
mode 0600. The cluster's own key file is only for clients, and never leaves its machine. A Dask
worker that is killed takes its workers with it, but their temporary files stay.

The start fails if no scheduler answers within 5 s, if no Dask worker has this package, or if none
can import the handler. With a range, each start imports the handler anew, and workers move between
hosts only while the pool is at its upper bound.

If the scheduler ends, each Dask worker exits, also under a nanny. Requests wait while there is no
Dask worker. ``restart --wait`` exits with 1 if the new code starts nowhere.
"""
