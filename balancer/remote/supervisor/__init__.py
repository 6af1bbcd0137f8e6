"""The supervisor of a worker with a key. It owns the TCP port and restarts the worker process.

    balancer ──tcp── supervisor ──ipc── ROUTER with CURVE (libzmq) in the worker process

The supervisor only copies encrypted bytes. libzmq could not accept two keys on one port, name the
mechanism of a refused peer, or limit peers before their handshake. Python code in the worker
process could not do so while the handler holds the GIL.
"""
