"""The balancer process: its sockets, its main loop and what it reports."""
