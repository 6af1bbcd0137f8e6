"""The supervisor of a remote worker (``--key``): it owns the TCP port and restarts the worker.

The cluster's balancer connects to that port. CURVE is ZeroMQ's encryption.

    balancer ──tcp── supervisor ──ipc── ROUTER with CURVE (libzmq) in the worker process

The supervisor only copies encrypted bytes. It owns the port because libzmq could not accept two
keys on one port, tell which security mechanism a refused peer has used, or limit peers before their
handshake. It is a separate process because Python code in the worker could not do these things
while the handler holds the GIL.

If the temporary directory with the worker's sockets is removed, open connections keep working. When
the next connection arrives, the worker finishes its current request and is restarted. If a worker
loses its connection during a request, it accepts a new connection once it has finished that
request.
"""
