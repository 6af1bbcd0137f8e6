"""The dashboard process: serves a web page about the cluster, and metrics for Prometheus.

The dashboard refuses a request whose Host header has an unknown name. It skips this check if it has
both TLS and a token, or if it serves only metrics and health checks and was given no host names. It
refuses all requests from other web pages. Its page cannot be shown in a frame, and runs only its
own scripts. The log marks the actions that a user takes on the page with ``by dashboard``.
"""
