"""Reload the configuration and the handlers' code."""
