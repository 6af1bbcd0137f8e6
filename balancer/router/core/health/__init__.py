"""Decide which workers are paused or replaced, because their replies are invalid or are errors."""
