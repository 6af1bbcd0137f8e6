"""What tests share: one way each to wait, start a process or a cluster, send load and proxy."""
