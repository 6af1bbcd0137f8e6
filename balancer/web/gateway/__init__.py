"""The HTTP gateway process: it passes HTTP requests on to the balancer, for functions or for a web
application, and serves pages that describe the functions."""
