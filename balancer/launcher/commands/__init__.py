"""Answer the commands on the control socket."""
