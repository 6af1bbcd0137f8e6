"""What a worker writes to its log: the errors of user code, as text or as JSON."""
