"""The gateway process, which accepts the connections of clients that have the cluster's secret key
(``--key``), and relays their bytes to the balancer.

    client ──tcp── gateway ──ipc── the balancer's ROUTER, at the endpoint for the client's key

The balancer's libzmq does all the cryptography (CURVE), but the gateway owns the TCP connections.
libzmq could not limit what a peer sends before its handshake, accept two keys on one port, or say
why it has refused a peer. The other end is ``router/clients/keyed_endpoints.py``.
"""
