"""Send Python types that msgpack lacks, as plain msgpack with a description of the types.

Only clients and workers use this package. They load ``payloads`` and ``registry`` at their start,
and the other modules with the first value that needs them.
"""
