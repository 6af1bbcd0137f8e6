"""With ``--preload``: the template that loads a handler once, and the workers that it forks."""
