"""Encode and decode every message. No other package knows frames or msgpack.

An invalid request of a client or reply of a worker is reported as a value, not as an exception:
``Unreadable``, or a garbled reply. Most other decoders, and the code that reads byte streams and
handshakes, raise WireError.
"""
