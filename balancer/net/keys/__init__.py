"""The secret that all machines of a cluster share, and its use for CURVE."""
