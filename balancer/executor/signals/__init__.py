"""What the workers of an Executor do at Ctrl-C and at the signal of a crash."""
