"""Worlds in which connections are cut and the balancer restarts, so that clients send calls again.

They need no model of the core, because they judge by what the processes and clients see:

- Two runs of one call never overlap, and a call with ``once`` has one run at most.
- A client gets only the result of its own call.
- Each call ends, and the world comes to rest.
- No healthy run is killed, cancelled or closed.
- A run that can still answer is not repeated: its result goes to the resent call.
- A resent call waits only for its own run, or for a free worker.

Begin with ``calls.py``. ``clients.py`` has the connections, ``cluster.py`` the processes, and
``world.py`` the main loop.

All workers can be killed, and no call is hedged, because runs may overlap otherwise. The worlds do
not read run records: they send ``RunsInherited`` as a balancer would whose records are complete.
"""
