"""Damaged input for each decoder that faces the network, and for a running cluster."""
