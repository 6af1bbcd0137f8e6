"""Keep large uploads and responses from filling the memory and the balancer's queue."""
