"""Answer commands such as ``failover-cluster status``, which arrive on the control socket."""
