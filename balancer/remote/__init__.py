"""Encrypted access from other machines: a gateway for clients, and a supervisor for workers."""
