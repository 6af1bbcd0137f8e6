"""The balancer's connections to workers."""
