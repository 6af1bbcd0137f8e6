"""The command ``bench``: send load to a running cluster and measure the results."""
