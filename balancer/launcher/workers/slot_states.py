"""The states of a slot, and the one table of transitions between them.

A slot is a worker's place in its pool. It lasts while processes come and go. Its state answers one
question: who starts its next process?

    SUPERVISED  The slot itself, whenever its process dies.
    VACANT      A reload or a command. The slot was just added, or --no-restart left it empty.
    FAILED      A reload or a command. The last one that tried could not start a process.
    DRAINED     Only the command ``ready``. A user has emptied the slot.
    SPARE       The balancer, when a request waits. Only a pool with a range has such slots.
    RETIRED     Nobody. The slot has left its pool, and is forgotten when its processes have ended.

    first configuration                added by a reload or ``scale``
            |                                |
            v          NOT_RESTARTED         v        START_ASKED
      +------------+ ------------------> +--------+ <------------- DRAINED
      | SUPERVISED |                     | VACANT |
      +------------+ <------------------ +--------+
            ^       TAKEN_OVER, RETRIED    |    ^
            |                     GIVEN_UP |    | START_ASKED
            |                              v    |
            |       TAKEN_OVER, RETRIED  +--------+
            +--------------------------- | FAILED |
                                         +--------+

    SUPERVISED --UNNEEDED--> SPARE --NEEDED--> SUPERVISED
    VACANT     --UNNEEDED--> SPARE
    the command ``drain`` moves each of these four to DRAINED
    a configuration without the worker moves every state to RETIRED

The commonest event changes no state: when its process dies, a slot stays SUPERVISED, waits for its
delay and starts the next one. The *current* process is the one that gets the requests. A
*successor* is one that starts beside it, or in an empty slot, and takes over when it is ready.

Rule 1: every change of a slot's state is a row of SLOT_TRANSITIONS; a missing row is our bug.
Rule 2: only ``WorkerSlot`` changes its state. Others tell it what has happened.
Rule 3: only a SUPERVISED slot has a current process. Any other gets one through a successor, so a
slot stays VACANT or FAILED until that is ready.

Two things are not states of a slot. What its process is doing, such as being busy, is known to the
balancer (``core/pools/worker_states.py``). The end of the cluster concerns all slots at once, so
the supervisor knows it; each slot keeps its state until then, and the status shows it.
"""

from enum import Enum, auto


class SlotState(Enum):
    SUPERVISED = auto()
    VACANT = auto()
    FAILED = auto()
    DRAINED = auto()
    SPARE = auto()
    RETIRED = auto()


class SlotSignal(Enum):
    TAKEN_OVER = auto()
    """A successor is ready, and has become the current process."""
    NOT_RESTARTED = auto()
    """The process has died or could not start, and restarts are off."""
    RETRIED = auto()
    """A successor could not start. Its handler is known to work, so the slot tries again."""
    GIVEN_UP = auto()
    """A successor could not start and is not tried again, or the reload stopped before it."""
    START_ASKED = auto()
    """A user has asked for a process, with ``ready``."""
    DRAINED = auto()
    """A user has asked for no process, with ``drain``."""
    NEEDED = auto()
    """The balancer has asked for a worker."""
    UNNEEDED = auto()
    """The pool has a range, and does without this worker for now."""
    RETIRED = auto()
    """The configuration no longer lists the worker."""


SLOT_TRANSITIONS: dict[tuple[SlotState, SlotSignal], SlotState] = {
    (SlotState.SUPERVISED, SlotSignal.TAKEN_OVER): SlotState.SUPERVISED,
    (SlotState.SUPERVISED, SlotSignal.NOT_RESTARTED): SlotState.VACANT,
    (SlotState.SUPERVISED, SlotSignal.DRAINED): SlotState.DRAINED,
    (SlotState.SUPERVISED, SlotSignal.RETIRED): SlotState.RETIRED,
    (SlotState.VACANT, SlotSignal.TAKEN_OVER): SlotState.SUPERVISED,
    (SlotState.VACANT, SlotSignal.RETRIED): SlotState.SUPERVISED,
    (SlotState.VACANT, SlotSignal.GIVEN_UP): SlotState.FAILED,
    (SlotState.VACANT, SlotSignal.START_ASKED): SlotState.VACANT,
    (SlotState.VACANT, SlotSignal.DRAINED): SlotState.DRAINED,
    (SlotState.VACANT, SlotSignal.RETIRED): SlotState.RETIRED,
    (SlotState.FAILED, SlotSignal.TAKEN_OVER): SlotState.SUPERVISED,
    (SlotState.FAILED, SlotSignal.RETRIED): SlotState.SUPERVISED,
    (SlotState.FAILED, SlotSignal.GIVEN_UP): SlotState.FAILED,
    (SlotState.FAILED, SlotSignal.START_ASKED): SlotState.VACANT,
    (SlotState.FAILED, SlotSignal.DRAINED): SlotState.DRAINED,
    (SlotState.FAILED, SlotSignal.RETIRED): SlotState.RETIRED,
    (SlotState.DRAINED, SlotSignal.GIVEN_UP): SlotState.DRAINED,  # a start from before the drain
    (SlotState.DRAINED, SlotSignal.START_ASKED): SlotState.VACANT,
    (SlotState.DRAINED, SlotSignal.RETIRED): SlotState.RETIRED,
    (SlotState.SUPERVISED, SlotSignal.UNNEEDED): SlotState.SPARE,
    (SlotState.VACANT, SlotSignal.UNNEEDED): SlotState.SPARE,
    (SlotState.FAILED, SlotSignal.UNNEEDED): SlotState.SPARE,
    (SlotState.SPARE, SlotSignal.NEEDED): SlotState.SUPERVISED,
    (SlotState.SPARE, SlotSignal.DRAINED): SlotState.DRAINED,
    (SlotState.SPARE, SlotSignal.RETIRED): SlotState.RETIRED,
    (SlotState.RETIRED, SlotSignal.RETIRED): SlotState.RETIRED,  # by a second reload
}
