"""Start, watch and end processes, and set their limits."""
