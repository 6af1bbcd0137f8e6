"""Python values that msgpack lacks, as a plain value and a description of its types.

Only clients and workers use this package. They load ``payloads`` and ``registry`` at their start,
and the other modules with the first value that needs them.
"""
