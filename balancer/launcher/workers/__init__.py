"""Keep a process running for each worker, and replace it when it dies or reaches a limit."""
