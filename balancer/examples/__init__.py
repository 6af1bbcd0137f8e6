"""Scripts that use a cluster with only pyzmq and msgpack."""
