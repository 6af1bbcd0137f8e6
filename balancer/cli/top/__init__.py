"""``top``: a live view of a running cluster in the terminal, with keys to control its workers."""
