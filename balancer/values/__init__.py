"""Send Python types that msgpack lacks, as plain msgpack with a description of the types.

The balancer does not use this package. Clients, workers and the HTTP gateway do. They load
``payloads``, ``registry`` and ``unsendable`` at their start, and the other modules with the first
value that needs them.
"""
