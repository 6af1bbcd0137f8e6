"""Supervise the processes beside the workers: the balancer, the gateways and the helpers."""
