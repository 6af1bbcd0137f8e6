"""How the workers of an Executor handle Ctrl-C, and signals such as SIGSEGV that mean a crash."""
