"""The balancer's side of the connections from clients."""
