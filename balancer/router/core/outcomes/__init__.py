"""Decide what follows when an attempt ends: an answer, a failover, a retry or a replaced worker."""
