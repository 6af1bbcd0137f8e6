"""How a worker reports that it is ready, asks to be replaced, and ends."""
