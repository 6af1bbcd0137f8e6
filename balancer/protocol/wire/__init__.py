"""Encode and decode the messages between clients, the balancer and workers. Other packages leave
the details of ZeroMQ frames and msgpack to this one.

If a client's request or a worker's reply is invalid, its decoder returns a value that says so, and
raises no exception: ``Unreadable`` for a request, or a reply with the outcome GARBLED. Most other
decoders, and the code that reads byte streams and handshakes, raise WireError.
"""
