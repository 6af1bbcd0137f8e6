"""The dashboard process: serves a web page about the cluster, and metrics for Prometheus.

Without TLS and a token it refuses unknown host names. It refuses all requests from other origins,
cannot be framed, and runs no scripts but its own. The log marks its actions with ``by dashboard``.
"""
