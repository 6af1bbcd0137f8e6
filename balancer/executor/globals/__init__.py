"""Bring the program's globals to the workers, for functions that are pickled by value."""
