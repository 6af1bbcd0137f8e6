"""The states of a slot, and the one table of transitions between them.

A slot's state answers one question: who starts its next process?

    SUPERVISED  The slot itself, whenever its process dies.
    VACANT      A reload or a command. The slot was just added, or --no-restart left it empty.
    FAILED      A reload or a command. An earlier one has failed to start a process here.
    DRAINED     Only the command ``ready``. A user has emptied the slot.
    SPARE       The balancer, when a request waits, or a reload or restart that must test new code.
                A slot becomes spare in a pool with a range.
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
    VACANT and FAILED --UNNEEDED--> SPARE
    in a pool with a range, slots of the first configuration can also begin as SPARE
    the command ``drain`` moves SUPERVISED, VACANT, FAILED and SPARE to DRAINED
    a configuration without the worker moves every state to RETIRED

The commonest event changes no state: when its process dies, a slot stays SUPERVISED, waits for its
delay and starts the next one.

Rule 1: every change of a slot's state is a row of SLOT_TRANSITIONS; a missing row is our bug.
Rule 2: only ``WorkerSlot`` changes its state. Others tell it what has happened.
Rule 3: only a SUPERVISED slot has a current process. A VACANT or FAILED slot starts a successor
instead, and keeps its state while that successor is starting.

Two things are not states of a slot. What its process is doing, such as being busy, is known to the
balancer (``router/core/pools/worker_states.py``). The end of the cluster concerns all slots at
once, so ``WorkerSupervisor`` records it. Each slot keeps its state during the shutdown, for the
status.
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
    """The current process has died or could not start, and restarts are switched off."""
    RETRIED = auto()
    """A successor could not start in an empty slot. Its handler is known to work in this pool, so
    the slot tries again.
    """
    GIVEN_UP = auto()
    """A successor could not start and is not tried again, or a reload has stopped before it reached
    this slot.
    """
    START_ASKED = auto()
    """A user has asked for a process in this slot, with the command ``ready``."""
    DRAINED = auto()
    """A user has asked to empty this slot, with the command ``drain``."""
    NEEDED = auto()
    """A spare slot gets a worker, normally because the balancer has asked for one."""
    UNNEEDED = auto()
    """The slot's pool grows and shrinks on demand, and does not need this worker for now."""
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
    # A start that had begun before the slot was drained can still fail afterwards.
    (SlotState.DRAINED, SlotSignal.GIVEN_UP): SlotState.DRAINED,
    (SlotState.DRAINED, SlotSignal.START_ASKED): SlotState.VACANT,
    (SlotState.DRAINED, SlotSignal.RETIRED): SlotState.RETIRED,
    (SlotState.SUPERVISED, SlotSignal.UNNEEDED): SlotState.SPARE,
    (SlotState.VACANT, SlotSignal.UNNEEDED): SlotState.SPARE,
    (SlotState.FAILED, SlotSignal.UNNEEDED): SlotState.SPARE,
    (SlotState.SPARE, SlotSignal.NEEDED): SlotState.SUPERVISED,
    (SlotState.SPARE, SlotSignal.DRAINED): SlotState.DRAINED,
    (SlotState.SPARE, SlotSignal.RETIRED): SlotState.RETIRED,
    # A second reload can retire the slot again before its processes have ended.
    (SlotState.RETIRED, SlotSignal.RETIRED): SlotState.RETIRED,
}
