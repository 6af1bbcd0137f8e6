"""Sockets and keys that several processes use."""
