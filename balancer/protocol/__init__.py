"""What the processes agree on: messages, values, sockets, limits and commands."""
