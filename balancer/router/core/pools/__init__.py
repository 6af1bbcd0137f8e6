"""The pools: the states of their workers, their routes and their measured durations."""
