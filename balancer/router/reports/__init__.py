"""What the balancer reports: counters, traces and log messages."""
