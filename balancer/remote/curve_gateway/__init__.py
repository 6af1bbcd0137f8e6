"""The process that accepts clients with a key, and connects each of them to the balancer.

    client ──tcp── tunnel ──ipc── ROUTER with CURVE (libzmq) ── tunnel ──ipc── balancer

libzmq does all cryptography, but does not own the TCP connections. It could not limit what a peer
sends before its handshake, accept two keys on one port, or disconnect one client. Each client has a
ROUTER and a connection to the balancer of its own, so the balancer treats it as a local client.
"""
