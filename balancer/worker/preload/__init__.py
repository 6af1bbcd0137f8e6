"""``--preload``: a template process loads the handler once, and the workers are forked from it."""
