"""Send Python types that msgpack lacks, as plain msgpack with a description of the types.

The balancer does not use this package. Clients, workers and the HTTP gateway do. They load
``payloads``, ``registry`` and ``unsendable`` at their start, and each other module only when a
value first needs it.
"""
