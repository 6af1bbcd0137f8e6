"""The HTTP gateway process: passes JSON requests on to the balancer, and describes the handlers."""
