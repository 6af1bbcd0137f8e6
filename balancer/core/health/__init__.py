"""Which workers are paused or replaced, because their replies are invalid or errors."""
