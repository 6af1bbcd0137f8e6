"""Helpers that drive the real core in virtual time: with single events, or with whole loads."""
