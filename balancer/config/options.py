"""The table of options: flags, environment variables, TOML keys and help text follow it."""

from typing import Any, NamedTuple

from balancer.config.value_types import (
    ADDRESS,
    BATCH,
    COUNT,
    DIRECTORY,
    DURATION,
    DURATION_OR_ZERO,
    ENGINE,
    FILE,
    HOSTS,
    KEY_FILE,
    NAME,
    SHARE,
    SIZE,
    SWITCH,
    WEB_ADDRESS,
    WORKERS,
    ValueType,
    choice,
    or_none,
    or_off,
    or_word,
)
from balancer.core.limits import HEDGE_P95, Limits

VARIABLE_PREFIX = "CLUSTER_"
CLUSTER, PROCESSES, NETWORK, WEB, LOGS = "cluster", "workers", "network", "web", "logs"
TIME, FAILOVER, BATCHES, BOUNDS = "time", "failover", "batches", "limits"
GROUPS = (CLUSTER, PROCESSES, NETWORK, WEB, LOGS, TIME, FAILOVER, BATCHES, BOUNDS)
"""The headings under which ``--help`` lists the options, in its order."""
ON_EMPTY = choice({word: word for word in ("next_worker", "next_pool", "answer")})
_LIMITS = Limits()


class Option(NamedTuple):
    """A configuration option, from which its flag, variable, TOML key and help follow. ``field``
    names its field in ``Config`` or ``Limits``, if any."""

    name: str
    kind: ValueType
    group: str
    help: str
    field: str = ""
    default: Any = None
    default_text: str = ""
    """Text that describes the default where it is not a plain value."""
    short_flag: str = ""
    in_file: bool = True

    @property
    def flag(self) -> str:
        return "--" + self.name.replace("_", "-")

    @property
    def variable(self) -> str:
        """The name of the environment variable."""
        return VARIABLE_PREFIX + self.name.upper()

    @property
    def shown_default(self) -> str:
        return self.default_text or self.kind.write(self.default)


def _limit(
    name: str, kind: ValueType, group: str, field: str, help: str, shown: str = ""
) -> Option:
    """Return an option whose field and default are those of ``Limits``."""
    return Option(
        name=name,
        kind=kind,
        group=group,
        help=help,
        field=field,
        default=getattr(_LIMITS, field),
        default_text=shown,
    )


OPTIONS: tuple[Option, ...] = (
    Option(
        name="config",
        kind=FILE,
        group=CLUSTER,
        help="read options and pools from this TOML file",
        default_text="none",
        in_file=False,
    ),
    Option(
        name="name",
        kind=NAME,
        group=CLUSTER,
        help="the name by which commands find this cluster; one machine may run several",
        field="name",
        default="default",
    ),
    Option(
        name="bind",
        kind=ADDRESS,
        group=NETWORK,
        help="where clients connect: tcp or ipc; beyond loopback only with a key",
        field="bind",
        default="tcp://127.0.0.1:5555",
    ),
    Option(
        name="key",
        kind=or_off(KEY_FILE),
        group=NETWORK,
        help="encrypt all tcp connections of clients and workers with the secret in this file",
        field="key",
    ),
    Option(
        name="ipc_access",
        kind=choice({"user": 0o600, "group": 0o660, "everyone": 0o666}),
        group=NETWORK,
        help="which users of this machine may connect if bind is an ipc address",
        field="ipc_mode",
        default=0o600,
    ),
    Option(
        name="req_rep_only",
        kind=SWITCH,
        group=NETWORK,
        help="send every request to its worker over libzmq's REQ/REP, never over the faster "
        "Unix stream",
        field="req_rep_only",
        default=False,
    ),
    Option(
        name="runtime_dir",
        kind=or_none("auto", DIRECTORY),
        group=CLUSTER,
        help="the directory for the cluster's private sockets; auto: /tmp, or if that"
        " is read-only, XDG_RUNTIME_DIR or TMPDIR",
        field="runtime_dir",
    ),
    Option(
        name="workers",
        kind=WORKERS,
        group=PROCESSES,
        help="worker processes of each pool",
        default_text="usable CPUs for one handler; 1 each for several, and for the demo",
        short_flag="-w",
    ),
    Option(
        name="on",
        kind=or_off(ENGINE),
        group=PROCESSES,
        help="run the workers on the machines of this Dask scheduler: dask://HOST:PORT",
        field="on",
    ),
    Option(
        name="restart",
        kind=SWITCH,
        group=PROCESSES,
        help="start a new worker in place of one that died",
        field="restart",
        default=True,
    ),
    Option(
        name="max_requests",
        kind=or_off(COUNT),
        group=PROCESSES,
        help="replace a worker after this many requests (up to 20 % fewer, at random)",
        field="max_requests",
    ),
    Option(
        name="max_rss",
        kind=or_off(SIZE),
        group=PROCESSES,
        help="replace a worker whose resident memory exceeds this size",
        field="max_rss_bytes",
    ),
    Option(
        name="log_format",
        kind=choice({"text": "text", "json": "json"}),
        group=LOGS,
        help="log lines for people or for machines",
        field="log_format",
        default="text",
    ),
    Option(
        name="access_log",
        kind=SWITCH,
        group=LOGS,
        help="log a line for each finished request, with all its attempts",
        field="access_log",
        default=False,
    ),
    Option(
        name="dashboard",
        kind=or_off(WEB_ADDRESS),
        group=WEB,
        help="serve the dashboard and Prometheus metrics on this address",
        field="dashboard",
    ),
    Option(
        name="dashboard_admin",
        kind=SWITCH,
        group=WEB,
        help="allow drain, ready, restart and kill from the dashboard; "
        "the log names the file with the token",
        field="dashboard_admin",
        default=False,
    ),
    Option(
        name="http",
        kind=or_off(WEB_ADDRESS),
        group=WEB,
        help="answer HTTP requests with JSON on this address",
        field="http",
    ),
    Option(
        name="tls_cert",
        kind=or_off(KEY_FILE),
        group=WEB,
        help="serve dashboard and http with TLS, with the certificate chain in this PEM file",
        field="tls_cert",
    ),
    Option(
        name="tls_key",
        kind=or_off(KEY_FILE),
        group=WEB,
        help="the PEM file with the private key of tls_cert",
        field="tls_key",
    ),
    Option(
        name="token",
        kind=or_off(KEY_FILE),
        group=WEB,
        help="dashboard and http require a token from this file; beyond loopback, TLS too",
        field="token",
    ),
    Option(
        name="allowed_hosts",
        kind=or_off(HOSTS),
        group=WEB,
        help="host names that a proxy sends to dashboard and http, separated by commas",
        field="allowed_hosts",
    ),
    Option(
        name="reload",
        kind=SWITCH,
        group=PROCESSES,
        help="for development: replace the workers when a Python file of the project is saved",
        field="reload",
        default=False,
    ),
    Option(
        name="startup_timeout",
        kind=DURATION,
        group=TIME,
        help="how long a worker may take to import its handler and become ready",
        field="startup_timeout_s",
        default=120.0,
    ),
    Option(
        name="drain_timeout",
        kind=DURATION_OR_ZERO,
        group=TIME,
        help="how long open requests may still run when the cluster stops",
        field="drain_timeout_s",
        default=25.0,
    ),
    Option(
        name="stop_grace",
        kind=DURATION,
        group=TIME,
        help="how long a worker that stops may take for close() and its threads "
        "before it is killed",
        field="stop_grace_s",
        default=3.0,
    ),
    _limit(
        "deadline", DURATION, TIME, "deadline_s", "total time of a request, from arrival to answer"
    ),
    _limit(
        "deadline_max",
        DURATION,
        TIME,
        "deadline_max_s",
        "the longest deadline that a client may ask for",
    ),
    _limit(
        "try_timeout",
        DURATION,
        TIME,
        "try_timeout_s",
        "how long one worker may take before the request moves to the next",
        "10s, or a third of a deadline of 10s or less",
    ),
    _limit(
        "overtime",
        SWITCH,
        TIME,
        "overtime",
        "let a worker that takes longer than try_timeout finish, beside a new one in its place",
        "true, unless try_timeout or hang_kill_after is set",
    ),
    _limit(
        "queue_timeout",
        or_off(DURATION),
        TIME,
        "queue_timeout_s",
        "how long a request may wait for its first worker; off: until its deadline",
    ),
    _limit(
        "sticky_wait",
        or_none("forever", DURATION_OR_ZERO),
        TIME,
        "sticky_wait_s",
        "how long a request with a key waits for that key's worker while it is busy; forever: "
        "until its deadline",
    ),
    _limit(
        "stream_idle",
        DURATION,
        TIME,
        "stream_idle_s",
        "how long a worker waits for the client of its stream to ask for the next chunk",
    ),
    _limit(
        "hedge_after",
        or_off(or_word(DURATION, HEDGE_P95)),
        TIME,
        "hedge_after",
        "how long a worker may take before an idle one gets the request, too; "
        "p95: longer than for 95 % of recent requests",
    ),
    _limit(
        "ejection",
        or_off(DURATION),
        FAILOVER,
        "ejection_s",
        "how long a worker gets no requests after 3 failed attempts in a row, at first",
    ),
    _limit(
        "hang_kill_after",
        DURATION,
        FAILOVER,
        "hang_kill_after_s",
        "how long past its timeout a worker may hold a request before it is killed",
        "a fifth of try_timeout",
    ),
    _limit(
        "revive_grace",
        or_off(DURATION_OR_ZERO),
        FAILOVER,
        "revive_grace_s",
        "how long a request with no worker left to ask waits for one to come back; off leaves it "
        "to the deadline while one is starting",
    ),
    _limit(
        "strikes",
        COUNT,
        FAILOVER,
        "strikes",
        "workers that one request may kill or hang before it is stopped",
    ),
    _limit(
        "retry_budget",
        SHARE,
        FAILOVER,
        "retry_budget",
        "retries after timeouts and repeated deaths, as a share of first attempts",
    ),
    Option(
        name="on_empty",
        kind=ON_EMPTY,
        group=FAILOVER,
        help="if a handler returns None or an empty text: ask any other worker, ask other pools "
        "only, or take it as the result",
        field="on_empty",
        default="next_worker",
    ),
    _limit(
        "batch_max",
        BATCH,
        BATCHES,
        "batch_max",
        "most requests that a worker gets in one message; 1: no batching",
    ),
    _limit(
        "batch_budget",
        DURATION,
        BATCHES,
        "batch_budget_s",
        "longest batch, estimated from recent requests; does not apply to handlers with batch()",
    ),
    _limit(
        "batch_wait",
        DURATION_OR_ZERO,
        BATCHES,
        "batch_wait_s",
        "how long a request waits for others to fill a batch for a handler with batch()",
    ),
    _limit("queue_limit", COUNT, BOUNDS, "queue_limit", "requests that may wait for a worker"),
    _limit(
        "queue_limit_bytes", SIZE, BOUNDS, "queue_limit_bytes", "total size of waiting requests"
    ),
    _limit(
        "client_limit",
        COUNT,
        BOUNDS,
        "client_limit",
        "requests that one client may have open at once",
    ),
    _limit("max_body", SIZE, BOUNDS, "max_body_bytes", "largest request or reply"),
)
