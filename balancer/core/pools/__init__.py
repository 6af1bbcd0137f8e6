"""The pools: the states of their workers, their routes and what they have learned."""
