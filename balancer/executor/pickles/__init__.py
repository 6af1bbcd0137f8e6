"""Pickle and load the calls of an ``Executor``, with their functions, globals and results."""
