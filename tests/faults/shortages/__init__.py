"""Starts under each real limit of file descriptors and of processes."""
