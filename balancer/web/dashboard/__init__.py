"""The dashboard process: serves a web page about the cluster, and metrics for Prometheus.

Unless it has both TLS and a token, the dashboard refuses requests for unknown host names. It
refuses all requests from other web pages. Its page cannot be shown in a frame, and runs only its
own scripts. The log marks the actions that a user takes on the page with ``by dashboard``.
"""
