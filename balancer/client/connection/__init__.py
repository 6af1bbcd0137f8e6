"""One connection to a balancer: its sockets, its calls, and its use by threads or asyncio."""
