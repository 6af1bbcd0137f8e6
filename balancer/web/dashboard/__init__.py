"""The dashboard process: serves a web page about the cluster, and metrics for Prometheus."""
