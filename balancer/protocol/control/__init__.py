"""The control protocol: how commands and the dashboard talk to a running cluster."""
