"""Describe the functions of a cluster to HTTP callers, from what its workers report."""
