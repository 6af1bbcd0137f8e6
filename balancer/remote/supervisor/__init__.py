"""The supervisor of a remote worker (``--key``): owns its TCP port and restarts its process.

    balancer ──tcp── supervisor ──ipc── ROUTER with CURVE (libzmq) in the worker process

The supervisor only copies encrypted bytes. libzmq could not accept two keys on one port, name the
mechanism of a refused peer, or limit peers before their handshake. Python code in the worker
process could not do so while the handler holds the GIL.

If the worker's temporary directory is removed, open connections go on. At the next new connection,
the worker answers its request and is restarted. A worker that was cut off during a request accepts
a new connection when it has finished.
"""
