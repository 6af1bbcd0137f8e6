"""The options that set the limits of requests, most of which are the fields of ``Limits``."""

from balancer.config.option_record import BATCHES, BOUNDS, FAILOVER, TIME, Option
from balancer.config.option_record import limit_option as _limit
from balancer.config.value_types import (
    BATCH,
    COUNT,
    DURATION,
    DURATION_OR_ZERO,
    SHARE,
    SIZE,
    SWITCH,
    choice,
    or_none,
    or_off,
    or_word,
)
from balancer.core.limits import HEDGE_P95

ON_EMPTY = choice({word: word for word in ("next_worker", "next_pool", "answer")})

LIMIT_OPTIONS: tuple[Option, ...] = (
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
        "how long a worker waits for the client of its stream to ask for the next piece",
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
