"""The open requests: their phases, their queue and their limits."""
