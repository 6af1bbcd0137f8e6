"""The template process of ``--preload``: it loads a handler once, and forks the workers."""
