"""The gateway process, which accepts encrypted connections from clients that have the cluster's
secret key (``--key``), and connects each client to the balancer.

    client ──tcp── tunnel ──ipc── ROUTER with CURVE (libzmq) ── tunnel ──ipc── balancer

libzmq does all the cryptography (CURVE), but our own code owns the TCP connections. libzmq could
not limit what a peer sends before its handshake, accept two keys on one port, or disconnect a
single client. Each client has its own ROUTER socket and its own connection to the balancer, so the
balancer treats it like a local client.
"""
