"""The state machine of a worker process.

A worker runs one request or one batch at a time. That is the loop of IDLE and BUSY, in which a
healthy worker stays. ``Pools.move`` keeps the IDLE workers in ``Pool.idle``, and requests go only
to those. A worker in these two states is *in rotation*: requests wait for it. ::

    DOWN --CONNECTED--> CONNECTING
                            | READY
              EJECTED       v       FORWARDED
    EJECTED <----------    IDLE   -----------> BUSY
       |    ---------->    ^  ^   <-----------  |
       |     READMITTED    |  |      REPLIED    | TIMED_OUT
       |                   |  |                 v
       | FORWARDED         |  +---REPLIED--- OVERDUE
       v                   |                    ^
    LAST_RESORT --REPLIED--+                    |
       +----------------TIMED_OUT---------------+

    every state but DOWN        --LOST----->  DOWN
    CONNECTING, IDLE, EJECTED   --RETIRED-->  DOWN
    BUSY, OVERDUE, LAST_RESORT  --RETIRED-->  DRAINING --REPLIED--> DOWN
    DRAINING                    --TIMED_OUT-> DRAINING

- DOWN: the balancer uses no process. CONNECTING: a new one has not answered its first ping yet.
- OVERDUE: the attempt has timed out, but the worker still runs it. It gets nothing new until it
  replies. If that takes too long, it is killed, which is the signal LOST.
- EJECTED: the worker gets no requests for a while, after failures in a row. Its last reply has made
  it IDLE first. Only a request with no other worker left goes to it, as a LAST_RESORT.
- DRAINING: the worker finishes what it has, because the launcher has replaced its process, or has
  drained or retired its slot.
- ASKED: in a pool with a range, an IDLE worker is asked whether it can stop
  (``scaling.py``). It is RETIRED if so, and else READY again.

YIELDED is a chunk of a stream. It makes the worker BUSY until the stream ends, unless it is
DRAINING.

With ``--concurrency`` each lane of a process (``lanes.py``) moves between IDLE, BUSY and OVERDUE
like a worker. Where a worker is killed, a lane is CANCELLED until it replies. For the process
itself, FORWARDED means that it has no room left, and REPLIED that it has room again. WITHDRAWN
makes it OVERDUE while its event loop is blocked, or because it is closing.

``outcomes/workers.py`` gives the signals for processes that come and go, ``scheduling/attempts.py``
gives FORWARDED, ``outcomes/replies.py`` REPLIED and ``outcomes/timeouts.py`` TIMED_OUT. EJECTED
comes from ``health/``, READMITTED when the pause ends, and YIELDED from
``outcomes/streams.py``.

Each request has a state machine of its own (``requests/request_lifecycle.py``). FORWARDED makes the
worker's request RUNNING. REPLIED, TIMED_OUT and LOST end that attempt: the request is answered, or
it is QUEUED for the next worker. The reverse does not hold. A request that ends does not free its
worker, which holds it until it replies or is lost. So a reply always belongs to that request.

Only ``Pools.move`` changes the state, by a row of WORKER_TRANSITIONS. A missing row is a bug in
this project, and raises KeyError.
"""

from enum import StrEnum


# States and signals are strings, because Python computes the hash of a plain Enum at each look-up.
class State(StrEnum):
    """The state of a worker."""

    DOWN = "down"
    CONNECTING = "connecting"
    IDLE = "idle"
    BUSY = "busy"
    OVERDUE = "overdue"
    EJECTED = "ejected"
    LAST_RESORT = "last resort"
    """Busy, although it was ejected. No other request waits for it."""
    DRAINING = "draining"
    CANCELLED = "cancelled"
    ASKED = "asked"


IN_ROTATION = {State.IDLE, State.BUSY}
AT_WORK = {State.BUSY, State.LAST_RESORT}
"""The states of a pool's worker whose attempt has not timed out."""
LEAVING = {State.DRAINING, State.DOWN}


class Signal(StrEnum):
    """What moves a worker from one state to the next."""

    CONNECTED = "connected"
    READY = "ready"
    FORWARDED = "forwarded"
    REPLIED = "replied"
    YIELDED = "yielded"
    TIMED_OUT = "timed out"
    EJECTED = "ejected"
    READMITTED = "readmitted"
    RETIRED = "retired"
    LOST = "lost"
    CANCELLED = "cancelled"
    WITHDRAWN = "withdrawn"
    ASKED = "asked"


WORKER_TRANSITIONS: dict[tuple[State, Signal], State] = {
    # The usual way.
    (State.DOWN, Signal.CONNECTED): State.CONNECTING,
    (State.CONNECTING, Signal.READY): State.IDLE,
    (State.IDLE, Signal.FORWARDED): State.BUSY,
    (State.BUSY, Signal.REPLIED): State.IDLE,
    # Timeouts.
    (State.BUSY, Signal.TIMED_OUT): State.OVERDUE,
    (State.OVERDUE, Signal.REPLIED): State.IDLE,
    # Ejection.
    (State.IDLE, Signal.EJECTED): State.EJECTED,
    (State.EJECTED, Signal.READMITTED): State.IDLE,
    (State.EJECTED, Signal.FORWARDED): State.LAST_RESORT,
    (State.LAST_RESORT, Signal.REPLIED): State.IDLE,
    (State.LAST_RESORT, Signal.TIMED_OUT): State.OVERDUE,
    # Streams.
    (State.BUSY, Signal.YIELDED): State.BUSY,
    (State.OVERDUE, Signal.YIELDED): State.BUSY,
    (State.LAST_RESORT, Signal.YIELDED): State.BUSY,
    (State.DRAINING, Signal.YIELDED): State.DRAINING,
    # Retirement.
    (State.CONNECTING, Signal.RETIRED): State.DOWN,
    (State.IDLE, Signal.RETIRED): State.DOWN,
    (State.EJECTED, Signal.RETIRED): State.DOWN,
    (State.BUSY, Signal.RETIRED): State.DRAINING,
    (State.OVERDUE, Signal.RETIRED): State.DRAINING,
    (State.LAST_RESORT, Signal.RETIRED): State.DRAINING,
    (State.DRAINING, Signal.TIMED_OUT): State.DRAINING,
    (State.DRAINING, Signal.REPLIED): State.DOWN,
    # Loss.
    (State.CONNECTING, Signal.LOST): State.DOWN,
    (State.IDLE, Signal.LOST): State.DOWN,
    (State.BUSY, Signal.LOST): State.DOWN,
    (State.OVERDUE, Signal.LOST): State.DOWN,
    (State.EJECTED, Signal.LOST): State.DOWN,
    (State.LAST_RESORT, Signal.LOST): State.DOWN,
    (State.DRAINING, Signal.LOST): State.DOWN,
    # Only in a pool with a range.
    (State.IDLE, Signal.ASKED): State.ASKED,
    (State.ASKED, Signal.READY): State.IDLE,
    (State.ASKED, Signal.RETIRED): State.DOWN,
    (State.ASKED, Signal.LOST): State.DOWN,
    # Only for a lane.
    (State.BUSY, Signal.CANCELLED): State.CANCELLED,
    (State.OVERDUE, Signal.CANCELLED): State.CANCELLED,
    (State.CANCELLED, Signal.REPLIED): State.IDLE,
    (State.CANCELLED, Signal.LOST): State.DOWN,
    # Only for a process with lanes.
    (State.IDLE, Signal.WITHDRAWN): State.OVERDUE,
    (State.BUSY, Signal.WITHDRAWN): State.OVERDUE,
    (State.OVERDUE, Signal.WITHDRAWN): State.OVERDUE,
    (State.EJECTED, Signal.WITHDRAWN): State.OVERDUE,
    (State.ASKED, Signal.WITHDRAWN): State.OVERDUE,
    (State.DRAINING, Signal.WITHDRAWN): State.DRAINING,
}
