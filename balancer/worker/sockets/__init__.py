"""The sockets on which a worker receives requests."""
