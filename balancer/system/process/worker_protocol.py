"""The signals, environment variables and exit codes between a worker and its parent.

``worker_reports.py`` and ``output_records.py`` describe what a worker writes to its parent.
"""

import signal
import sys

STOP_SIGNAL = signal.SIGRTMAX - 9 if sys.platform == "linux" else signal.SIGUSR2
"""The signal that tells a worker to stop. It cannot be SIGTERM: a service manager sends SIGTERM to
all processes at once, but the workers are needed until the balancer has answered every request.
This signal was chosen because hardly any library uses it, and because it is not among the four
highest real-time signals, which QEMU cannot send.
"""
UNWIND_SIGNAL = signal.SIGRTMAX - 7 if sys.platform == "linux" else signal.SIGXCPU
"""Tells a worker to write its stack trace, raise an exception in its handler so that ``finally``
blocks run, and exit. Do not change it to SIGRTMAX - 2, which a JVM inside the worker would use for
itself.
"""
STACK_SIGNAL = signal.SIGRTMAX - 8 if sys.platform == "linux" else signal.SIGSYS
"""Tells a worker to write its stack and die, on Linux without a core file. It is not SIGABRT,
because faulthandler sets the handler of SIGABRT only together with that of SIGSEGV, which a JVM in
the worker needs for itself."""

HANDOVER_VARIABLE = "FAILOVER_CLUSTER_CONTAINMENT"
"""Gives the worker a mark that its subprocesses inherit, and a prefix for its temporary
directories. With these, the parent can find and remove both after the worker has ended
(``system/containment/handover.py``).
"""
STACK_VARIABLE = "FAILOVER_CLUSTER_STACK_FD"
"""The descriptor of the pipe to which the worker writes its stack."""
RECORDS_VARIABLE = "FAILOVER_CLUSTER_RECORDS"
"""It is set if the worker must write its log as JSON records (``output_records.py``) instead of
plain text.
"""
LOG_FILES_VARIABLE = "FAILOVER_CLUSTER_LOG_FILES"
"""A JSON list of log files. If a Python program has started the cluster with a ``Cluster`` object,
these are the files to which that program logs the workers' tracebacks. The worker needs the list to
avoid logging a traceback to the same file a second time.
"""
JOURNAL_VARIABLE = "FAILOVER_CLUSTER_JOURNAL"
"""It is set if the log goes to systemd's journal, so that lines may begin with a priority."""
ONLY_POOL_VARIABLE = "FAILOVER_CLUSTER_ONLY_POOL"
"""It is set if the worker's pool is the only one and has no ``routes``, so that the pool gets all
requests of the cluster.
"""
FACTORY_VARIABLE = "FAILOVER_CLUSTER_FACTORY_ARGUMENTS"
"""The arguments of a web application's factory, with their parentheses. They may hold secrets, and
every user can read a command line."""
MEMORY_LIMIT_VARIABLE = "FAILOVER_CLUSTER_HAS_MEMORY_LIMIT"
"""It is set if the launcher applies a ``memory_limit`` to the worker."""

EXIT_BAD_ARGUMENTS = EXIT_UNKNOWN_HANDLER = 2
EXIT_BOOT_ERROR = 3
EXIT_ASKED_FOR_REPLACEMENT = 4
"""The handler has called ``replace_worker``. The code is not 0, so that a service manager restarts
the worker."""
EXIT_UNWOUND = 5
"""The worker has exited because its parent sent UNWIND_SIGNAL to interrupt the running request, and
the handler has run its ``finally`` blocks.
"""
