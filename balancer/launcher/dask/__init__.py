"""Run a cluster's workers on the machines of a Dask cluster (``--on``). Requests go straight from
the balancer to the workers, and never pass through Dask.

The launcher starts the module ``engine`` as a process. The engine asks the Dask scheduler for its
hosts, and keeps a connection (``hosts``) to an agent inside each of them (``agent``). An agent
starts and stops our worker processes as ``placement`` decides. When the agent loses its connection,
it kills its workers and removes its files. The engine submits only one Dask task, a placeholder
that keeps the scheduler from shutting down for idleness.

The secret for the workers' connections goes directly to each agent, which keeps it in a file with
mode 0600. The cluster's own key file is only for clients, and never leaves its machine. If a Dask
worker is killed, our workers on it end, too, but their temporary files stay.

The cluster fails to start if no scheduler answers within 5 s, if no Dask worker has this package,
or if none can import the handler. In an autoscaling pool (``-w 0..8``), each worker that starts
imports the handler anew, and workers are moved between hosts to even out the load only while the
pool has its maximum size.

If the scheduler ends, each Dask worker exits, even if it is supervised by a nanny, Dask's own
supervisor process. Requests wait while there is no Dask worker. ``restart --wait`` exits with 1 if
the new code starts on no host.
"""
