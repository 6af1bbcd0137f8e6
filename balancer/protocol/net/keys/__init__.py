"""Secrets for network connections: the shared key file, TLS certificates and access tokens."""
