"""A ``map`` over futures, with its journal and its progress bar, for an Executor and a client."""
