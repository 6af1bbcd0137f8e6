"""The list of commands, and the texts of ``--help``."""

from balancer.text.command_name import PROGRAM

COMMANDS = {
    "check": "Check the configuration and import every handler, without starting anything.",
    "status": "Show what a running cluster, its workers and its queue are doing.",
    "top": "Watch a running cluster in the terminal, and control its workers.",
    "drain": "Drain a worker: finish its current request, then stop it.",
    "ready": "Start a worker that was drained or has failed for good.",
    "restart": "Replace a worker, or all one after another, without losing a request.",
    "kill": "Kill a worker, as kill -9 does.",
    "scale": "Change the number of workers in a pool of a running cluster.",
    "endpoints": "Set the addresses of the workers in a pool of endpoints: the whole list.",
    "events": "Show what happens in a running cluster, as it happens.",
    "trace": "Show the attempts of one request, or of the latest, with results and durations.",
    "stop": "Stop a running cluster after it has finished its requests; return when it has ended.",
    "bench": "Measure a running cluster under load, optionally while its workers are killed.",
    "key": "Print a new secret for a key file, which lets a cluster span several machines.",
    "systemd": "Print a systemd unit that runs the cluster with these options in this directory.",
}
OPERANDS = {
    **dict.fromkeys(("drain", "ready", "kill"), "WORKER "),
    "restart": "[WORKER] ",
    "scale": "POOL N ",
    "endpoints": "POOL [ADDRESS ...] ",
    "trace": "[REQUEST] ",
}

USAGE = f"""{PROGRAM} [HANDLER ...] [options]        run a cluster
       {PROGRAM} check [HANDLER ...] [options]  check whether its handlers import
       {PROGRAM} status [--json] [--name NAME]  show a running cluster
       {PROGRAM} top [--interval 1s]            watch it and control its workers
       {PROGRAM} events | trace [REQUEST]       show events, or attempts of requests
       {PROGRAM} drain | ready | restart | kill WORKER
       {PROGRAM} scale POOL N
       {PROGRAM} endpoints POOL [ADDRESS ...]   set the addresses of a pool's workers
       {PROGRAM} stop [--name NAME]             finish its requests, then stop it
       {PROGRAM} bench [options]                measure it under load
       {PROGRAM} key > cluster.key              create the secret for other machines
       {PROGRAM} systemd [HANDLER ...]          print a unit file for a service"""
DESCRIPTION = """\
Run Python functions in a supervised pool of worker processes behind one ZeroMQ address.
A worker that dies or hangs is replaced, and the request it held goes to the next one.

HANDLER is module:attribute, a function or a class. Several handlers make several pools,
tried in that order. Without one, the demo runs."""
EPILOG = f"""\
examples:
  {PROGRAM}                                the demo on tcp://127.0.0.1:5555
  {PROGRAM} jobs:resize -w 8               8 processes of resize() in jobs.py
  {PROGRAM} fast:answer slow:answer        slow gets what fast has no answer for
  {PROGRAM} jobs:resize --try-timeout 5s   move on after 5 s without an answer
  {PROGRAM} --config cluster.toml          options and pools from a file
  {PROGRAM} jobs:resize --print-config > cluster.toml
  {PROGRAM} check jobs:resize              does it import? starts nothing
  {PROGRAM} status                         what every worker does right now

values:
  durations: 30, 30s, 500ms, 5m, 2h    sizes: 1000000, 64KiB, 16MiB    shares: 20%, 0.2

where options come from:
  Each option --try-timeout is CLUSTER_TRY_TIMEOUT in the environment and try_timeout in a
  TOML file. The command line wins over the environment, the environment over the file.
  Handlers: CLUSTER_HANDLERS="a:b c:d", in the file handlers = ["a:b", "c:d"] or tables
  [[pool]] with handler, workers and name, or with endpoints, probe and name for workers
  that are already running. Both may have routes, weight, policy and overflow.

exit codes: 0 stopped as asked, 1 the pool failed, 2 bad arguments or configuration,
  3 could not bind"""
