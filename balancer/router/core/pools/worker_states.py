"""The state machine of a worker process.

A worker runs one request or one batch at a time. That is the loop of IDLE and BUSY, in which a
healthy worker stays. ``Pools.move`` keeps the IDLE workers in ``Pool.idle``, and requests normally
go only to those. A worker in these two states is in rotation: requests wait for it. ::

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

- DOWN: the worker has no process that the balancer uses.
- CONNECTING: a new process has not answered its first ping yet.
- OVERDUE: the request's deadline has passed, but the worker still runs it. It gets nothing new
  until it replies. At the attempt's limit it is killed, which is the signal LOST. A worker that
  cannot be killed is OVERDUE from that limit on.
- EJECTED: the worker gets no requests for a while, after failures in a row. A worker is ejected
  only after its reply has made it IDLE. If a request has no other worker left, it goes to the
  ejected worker all the same, which is then in the state LAST_RESORT.
- DRAINING: the worker finishes its requests and gets no new ones, because the launcher has replaced
  its process, or has drained or removed its place in the pool.
- ASKED: a pool that stops unneeded workers has asked this idle worker whether it can stop
  (``scaling.py``). If it can, the signal RETIRED follows, and otherwise READY.

The signal YIELDED means that the worker has sent a chunk of a streamed result. The worker is then
BUSY until the stream ends, unless it is DRAINING.

Each lane (``lanes.py``) moves between IDLE, BUSY and OVERDUE like a worker. Where a worker would be
killed, a lane is CANCELLED until it replies. For the process itself, FORWARDED means that it has no
room left, and REPLIED that it has room again. WITHDRAWN makes the process OVERDUE, so that it gets
no requests, for example while its event loop is blocked or it is about to exit.

``outcomes/workers.py`` gives the signals for processes that come and go, ``scheduling/attempts.py``
gives FORWARDED, ``outcomes/replies.py`` REPLIED and ``outcomes/timeouts.py`` TIMED_OUT. EJECTED
comes from ``health/``, READMITTED when the pause ends, and YIELDED from
``outcomes/streams.py``.

Each request has a state machine of its own (``requests/request_lifecycle.py``). FORWARDED makes the
worker's request RUNNING. REPLIED, TIMED_OUT and LOST end that attempt: the request is answered, or
it is QUEUED for the next worker. But the end of a request, as at its deadline, does not free its
worker. The worker gets no other request until it replies or is lost, so its reply can never be
taken for the reply to another request.

Only ``Pools.move`` changes the state, by a row of WORKER_TRANSITIONS. A missing row is a bug in
this project, and raises KeyError.
"""

from enum import StrEnum


# States and signals are StrEnums because they are keys of the table below. The hash of a plain Enum
# is computed by Python code at each look-up, which is slower.
class State(StrEnum):
    """The state of a worker."""

    DOWN = "down"
    CONNECTING = "connecting"
    IDLE = "idle"
    BUSY = "busy"
    OVERDUE = "overdue"
    EJECTED = "ejected"
    LAST_RESORT = "last resort"
    """The worker was ejected, but runs a request that had no other worker left. Unlike a BUSY
    worker, it is not in rotation."""
    DRAINING = "draining"
    CANCELLED = "cancelled"
    ASKED = "asked"


IN_ROTATION = {State.IDLE, State.BUSY}
AT_WORK = {State.BUSY, State.LAST_RESORT}
"""The states of a worker that is in its pool and runs an attempt that has not timed out."""
LEAVING = {State.DRAINING, State.DOWN}
"""The states of a process that will never get another request."""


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
