"""The main loop of a worker with ``--concurrency``: read the sockets, and run each request in a
lane.

A lane is identified by the ZeroMQ envelope of its messages. A plain client has one lane. A balancer
has many, which it numbers from 1, and it uses *lane 0* for messages about the whole process. In
lane 0 it first sends a ping, whose reply tells it the number of lanes, and then pulses at
intervals. The worker's own messages in lane 0 are called *notices*. Only the event loop answers the
pulses, so these answers show that it is not blocked.

If the balancer is lost or a new one connects, the lanes of the earlier balancer are *abandoned*.
That ends their streams. Other requests keep their lanes until they end or their time is over.

The balancer answers each chunk of a stream, by asking for the next one or by closing the stream.
"""

import asyncio
import math
from _thread import RLock, get_ident
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from contextvars import copy_context
from time import monotonic
from typing import NamedTuple

from balancer.protocol.wire import lane_messages, worker_messages
from balancer.protocol.wire.encoding import Blob, WireError
from balancer.protocol.wire.lane_messages import PROCESS, Notice
from balancer.protocol.wire.task import BEGIN, Task
from balancer.worker.calls import streams
from balancer.worker.calls.handler_calls import answer_ping
from balancer.worker.calls.traced_calls import record_lost
from balancer.worker.current_request import current_request
from balancer.worker.lanes.blocked_loop import TICK_S, Watchdog
from balancer.worker.lanes.lane import Address, Lane
from balancer.worker.lanes.sockets import LaneSockets, Message
from balancer.worker.lanes.stacks import REQUESTS_WRITTEN_MAX, write_only_crashed_thread
from balancer.worker.lifetime.background_work import background_work
from balancer.worker.lifetime.recycling import RecycleLimits
from balancer.worker.lifetime.stop_signal import StopSignal
from balancer.worker.sockets.keyed_inbox import HANG_GRACE_S

MESSAGES_PER_TURN = 64
"""The most messages that are read in one turn of the event loop, so that the requests' tasks get to
run in between."""
FULL_RETRY_S = 0.05
PULSE_OVERDUE_S = 0.75
"""If a balancer has sent no pulse for this long, the worker tests whether it is still connected. A
balancer sends a pulse at least twice a second."""
_ORDERS = (lane_messages.CANCEL_LATE, lane_messages.CANCEL_UNNEEDED)


class LaneSetup(NamedTuple):
    """What a worker with lanes is given: its open sockets, its stop signal and its limits."""

    sockets: LaneSockets
    stop: StopSignal
    concurrency: int
    max_body_bytes: int
    stop_grace_s: float
    recycle_limits: RecycleLimits | None
    request_recycling: Callable[[str], None]


ListenWithLanes = Callable[[], AbstractContextManager[LaneSetup]]
"""A function that opens the worker's sockets and reports that the worker is ready."""


class LaneServer:
    """Starts each request in a lane, passes later messages to it, and sends its replies."""

    def __init__(
        self,
        setup: LaneSetup,
        start: Callable[[Lane], None],
        timeouts_s: dict[str, float],
        **functions: str | dict[str, int],
    ) -> None:
        """Prepare to serve. ``start`` is called with each new lane, and begins its work.
        ``timeouts_s`` holds the ``@task(try_timeout=…)`` of each method, which the reply to a ping
        tells the balancer. ``functions`` are that reply's fields about the functions."""
        self._setup = setup
        self._start = start
        pong = lane_messages.encode_pong(setup.concurrency)
        handler = current_request.handler
        self._pong = worker_messages.add_to_pong(
            pong, try_timeouts=timeouts_s, handler=handler, **functions
        )
        self._loop = asyncio.get_running_loop()
        self._context = copy_context()
        """The context variables as they were at the start. Messages are read in this context, and
        each request starts in a copy of it, so that no request sees the variables of another."""
        self._lock = RLock()
        """Held while the sockets are used, because two other threads use them, too: the watchdog
        that reports a blocked event loop, and the thread that sends a web application's buffered
        output."""
        self._loop_thread = get_ident()
        self._unread = deque[Message]()
        self.lanes: dict[Address, Lane] = {}
        self._waiting: dict[Lane, None] = {}
        """The lanes whose requests wait until a running one ends, oldest first; the dict is used as
        an ordered set. A balancer never sends more than ``concurrency`` requests, so lanes wait
        only while the worker also runs requests of other peers, or of an earlier balancer."""
        self._balancer: Address | None = None
        """The address of lane 0 of the current balancer, to which notices are sent. It is set when
        the worker answers that balancer's ping."""
        self._pinged_by: Address | None = None
        self._owed_pong: list[bytes] = []
        self._pulsed_at: dict[Address, float] = {}
        """The time of each connected balancer's latest ping or pulse, by the address of its lane 0.
        It is used to notice a balancer that has gone."""
        self._streams_end_at: float | None = None
        """The time at which open streams are ended, once the worker has begun to close; None before
        that. A worker that is closing refuses new requests."""
        self._pulses_until_exit = 0
        """How many more pulses the worker waits for before it exits in order to be replaced. Until
        the balancer has read the notice that the worker is closing, it may still send requests,
        which an exit would lose. The second pulse after the notice proves that the balancer has
        read it, because the balancer sends that pulse only after it has read the answer to the
        first."""
        self._will_read = False
        self._has_reported_hang = False
        self._watchdog = Watchdog(self._loop, self._report_blocker)
        self._stopped: asyncio.Future[None] = self._loop.create_future()

    async def serve(self) -> None:
        """Return when the worker was told to end, and its last request has ended."""
        descriptor = self._setup.sockets.fileno()
        self._loop.add_reader(descriptor, self._on_readable)
        self._tick()
        try:
            with self._watchdog:
                await self._until_stopped()
        finally:
            with self._lock:
                self._stopped.cancel()
            self._timer.cancel()
            self._loop.remove_reader(descriptor)

    async def _until_stopped(self) -> None:
        try:
            await asyncio.shield(self._stopped)
        except asyncio.CancelledError:
            # User code has cancelled all tasks of the loop, and so this one, too. Keep serving.
            await self._until_stopped()

    def _tick(self) -> None:
        self._timer = self._loop.call_later(TICK_S, self._tick)
        self._watchdog.note_turn()
        now = monotonic()
        self._find_lost_balancers(now)
        for lane in list(self.lanes.values()):
            if now >= lane.silent_at:
                lane.on_silence(False)
            if lane.is_abandoned and now > lane.ends_at:
                self._give_up(lane, now)
        with self._lock:
            self._setup.sockets.watch(self.lanes.values())
        self._on_readable()

    def _find_lost_balancers(self, now: float) -> None:
        """Find each balancer whose connection has closed, and tell its lanes.

        A late pulse does not prove that the balancer is gone, because the balancer or this loop may
        only have been slow. So the worker sends a probe, which fails only if the connection has
        closed.
        """
        for balancer, pulsed_at in list(self._pulsed_at.items()):
            if now < pulsed_at + PULSE_OVERDUE_S:
                continue
            with self._lock:
                if balancer.socket.reaches(balancer.envelope, lane_messages.PROBE):
                    continue
            del self._pulsed_at[balancer]
            for address, lane in list(self.lanes.items()):
                if address.peer == balancer.peer:
                    lane.lose_balancer()

    def _give_up(self, lane: Lane, now: float) -> None:
        """Cancel a request that is past its time limit, and whose balancer is no longer there to do
        that. If it still runs HANG_GRACE_S later, ask for this worker to be replaced."""
        lane.cancel(is_late=True)
        if now > lane.ends_at + HANG_GRACE_S and not self._has_reported_hang:
            self._has_reported_hang = True
            self._setup.request_recycling(
                f"request {lane.task.id} hangs, and the balancer that sent it is gone"
            )

    # --- messages ---------------------------------------------------------------------------------

    def _on_readable(self) -> None:
        with self._lock:
            self._setup.sockets.handle_events()
        self._read()

    def _read(self) -> None:
        """Handle the messages that have arrived. If the sockets raise an exception, ``serve``
        raises it, which ends the worker."""
        if self._stopped.done():
            return
        sockets, self._will_read = self._setup.sockets, True
        try:
            self._close_if_asked()
            for _ in range(MESSAGES_PER_TURN):
                with self._lock:
                    message = self._unread.popleft() if self._unread else sockets.receive()
                if message is None:
                    self._will_read = False
                    break
                socket, envelope, frames = message
                self._on_message(Address(socket, envelope), frames)
            else:
                self._loop.call_soon(self._read, context=self._context)
        except Exception as error:
            self._stopped.set_exception(error)

    def read_ahead(self) -> None:
        """Read the sockets from a thread other than that of the event loop, so that streams go on
        while the loop is blocked.

        The balancer's answers to chunks are passed to their lanes at once. All other messages are
        kept for the event loop. So a blocked loop still answers no pulse, and the balancer notices
        it.
        """
        with self._lock:
            while not self._stopped.done() and (message := self._setup.sockets.receive()):
                lane, frames = self.lanes.get(Address(*message[:2])), message[2]
                with suppress(WireError):  # the event loop answers an invalid message
                    if lane is not None and worker_messages.continues_stream(frames):
                        lane.queue(worker_messages.decode_task(frames))
                        self._loop.call_soon_threadsafe(lane.on_message)
                        continue
                self._unread.append(message)
                self._loop.call_soon_threadsafe(self._read, context=self._context)

    def _on_message(self, address: Address, frames: Sequence[Blob]) -> None:
        lane = self.lanes.get(address)
        if len(frames) == 2 and frames[0] == lane_messages.PULSE[0]:
            self._pulsed_at[address] = monotonic()
            self.send(address, [lane_messages.PULSE[0], self._lanes_of_others(address)])
            self._tell_ended(address, frames[1])
            self._pulses_until_exit = max(0, self._pulses_until_exit - 1)
        elif frames in _ORDERS:
            if lane in self._waiting:
                del self._waiting[lane]
                self.finish(lane, worker_messages.END_REPLY)
            elif lane is not None:
                # If the lane is gone, its last reply was sent before this order to cancel arrived,
                # and nothing is left to do.
                lane.cancel(is_late=frames == lane_messages.CANCEL_LATE)
        else:
            try:
                self._on_task(address, lane, worker_messages.decode_task(frames))
            except WireError as error:
                self.send(address, worker_messages.encode_error(400, str(error)))

    def _lanes_of_others(self, balancer: Address) -> bytes:
        """Return the numbers of the lanes that earlier balancers hold, as a pulse lists them."""
        numbers = {one.envelope[1] for one in self.lanes if one.peer != balancer.peer}
        return b"".join([one for one in numbers if lane_messages.lane_of(one) > 0])

    def _tell_ended(self, process: Address, ended: Blob) -> None:
        peer, _, *rest = process.envelope
        for number in lane_messages.lanes_in_pulse(ended):
            if lane := self.lanes.get(Address(process.socket, (peer, number, *rest))):
                lane.on_silence(True)

    def _on_task(self, address: Address, lane: Lane | None, task: Task) -> None:
        if task.asks_idle:
            self.send(address, worker_messages.encode_idle_answer(background_work()))
        elif task.is_ping:
            record_lost(task)
            self._on_ping(address, task)
        elif task.stream not in (None, BEGIN):
            if lane is None:
                self.send(address, streams.answer_without_stream(task))
            else:
                lane.deliver(task)
        elif (refusal := self._refusal(address, lane)) is not None:
            self.send(address, refusal)
        else:
            lane = Lane(self, address, task)
            self.lanes[address] = lane
            if len(self.lanes) == REQUESTS_WRITTEN_MAX + 1:
                write_only_crashed_thread()
            self._waiting[lane] = None
            self._start_waiting()
            if (limits := self._setup.recycle_limits) is not None and limits.is_strict:
                self._record_requests(limits, 1)

    def _record_requests(self, limits: RecycleLimits, count: int) -> None:
        """Count requests against ``max_requests``, and check ``max_rss``. With
        ``--strict-recycling``, begin to close the worker once it reaches a limit. The process is
        still healthy then, so its open streams may go on until the balancer ends them."""
        if current_request.replacement_reason is None:
            limits.record_requests(count)
            if current_request.replacement_reason is not None:
                self._close_if_asked(stream_grace_s=math.inf)

    def _start_waiting(self) -> None:
        while self._waiting and len(self.lanes) - len(self._waiting) < self._setup.concurrency:
            lane = next(iter(self._waiting))
            del self._waiting[lane]
            self._context.copy().run(self._start, lane)

    def _refusal(self, address: Address, lane: Lane | None) -> list[bytes] | None:
        """Return the reply to a new request that must not begin, or None."""
        if self._streams_end_at is not None:
            return worker_messages.EXPIRED_REPLY
        if self._setup.sockets.has_removed_key(address.socket):
            return worker_messages.KEY_REMOVED_REPLY
        # Refuse the request if its lane is still in use, or if too many requests wait already. A
        # balancer never sends more than the worker has lanes for, so this concerns other peers.
        if lane is not None or len(self._waiting) >= self._setup.concurrency:
            why = "the worker cannot take another request at the moment: raise its --concurrency"
            return worker_messages.encode_retry(why, FULL_RETRY_S)
        return None

    # --- replies ----------------------------------------------------------------------------------

    def send(self, address: Address, reply: list[bytes]) -> None:
        with self._lock:
            address.socket.send_to(address.envelope, reply)
        # ZeroMQ's descriptor signals only changes, and a send may use up the signal for a message
        # that has just arrived. So read once after sending.
        if get_ident() != self._loop_thread:
            self.read_ahead()
        elif not self._will_read:
            self._will_read = True
            self._loop.call_soon(self._read, context=self._context)

    def finish(self, lane: Lane, reply: list[bytes] | None) -> None:
        with self._lock:
            del self.lanes[lane.address]
        lane.close()
        if (limits := self._setup.recycle_limits) is not None:
            # With ``--strict-recycling`` the request was counted when it arrived, so add 0, which
            # only checks the memory limit.
            self._record_requests(limits, 0 if limits.is_strict else 1)
        if current_request.replacement_reason is not None:
            # The handler has asked for its replacement. Tell the balancer before the reply goes
            # out, because it would answer the reply with the next request.
            self._close_if_asked()
        if reply is None and lane.is_cancelled:
            reply = worker_messages.END_REPLY
        if reply is None and (unread := lane.unread_message()) is not None:
            reply = streams.answer_without_stream(unread)
        if reply is not None:
            self.send(lane.address, reply)
        if self._waiting:
            self._loop.call_soon(self._start_waiting)
        if self._pinged_by is not None:
            self._answer_ping()
        if self._streams_end_at is not None:
            self._loop.call_soon(self._read, context=self._context)

    def _notify(self, notice: Notice) -> None:
        if self._balancer is not None:
            self.send(self._balancer, lane_messages.encode_notice(notice))

    def _is_for_balancer(self, lane: Lane) -> bool:
        balancer = self._balancer
        return balancer is not None and lane.address.envelope[0] == balancer.envelope[0]

    def report_length(self, lane: Lane) -> None:
        """Tell the balancer that the lane's HTTP response has a known length. The balancer then
        waits for the response's end before it replaces this worker."""
        if self._is_for_balancer(lane):
            self._notify(Notice("sized", lane_messages.lane_of(lane.address.envelope[1])))

    def _report_blocker(self, lane: Lane) -> None:
        """Tell the balancer which request blocks the loop. This runs in the watchdog's thread."""
        if self._is_for_balancer(lane):
            self._notify(Notice("blocked", lane_messages.lane_of(lane.address.envelope[1])))

    # --- a new balancer, and the end of the worker ------------------------------------------------

    def _on_ping(self, address: Address, ping: Task) -> None:
        """Handle the ping of a new balancer: end all open streams, and answer the ping once a lane
        is free."""
        # Refuse the requests that have not begun. Unless a plain client has sent them, they belong
        # to an earlier balancer, so nobody would get their results.
        while self._waiting:
            self.finish(self._waiting.popitem()[0], worker_messages.EXPIRED_REPLY)
        self._pinged_by = address
        self._owed_pong = answer_ping(self._pong, ping, self._setup.max_body_bytes)
        for lane in list(self.lanes.values()):
            lane.abandon()
        self._answer_ping()

    def _answer_ping(self) -> None:
        address = self._pinged_by
        sockets = self._setup.sockets
        has_room = len(self.lanes) < self._setup.concurrency
        # If a cancelled request still runs, the earlier balancer may already have ordered the
        # supervisor to kill this process. Take no requests from the new balancer until that request
        # has ended.
        may_be_killed = sockets.has_supervisor and any(
            lane.is_cancelled for lane in self.lanes.values()
        )
        if address is not None and has_room and not may_be_killed and self._streams_end_at is None:
            self._pinged_by = None
            sockets.set_balancer(address.envelope[0])
            self._balancer = address if address.envelope[1] == PROCESS else None
            if self._balancer is not None:
                self._pulsed_at[address] = monotonic()
            self.send(address, self._owed_pong)

    def _close_if_asked(self, stream_grace_s: float | None = None) -> None:
        """Begin to close the worker after the stop signal or ``replace_worker``, and end it once it
        has no request left.

        The stop signal ends all streams at once. After ``replace_worker``, streams may go on for
        ``stop_grace``. An HTTP response with a known length may go on beyond that, until the
        balancer ends it.
        """
        setup = self._setup
        reason = current_request.replacement_reason
        if reason is not None and self._streams_end_at is None:
            self._streams_end_at = monotonic() + (stream_grace_s or setup.stop_grace_s)
            self._pulses_until_exit = 2
            self._notify(Notice("spoilt"))
            # Ask for the replacement now, so that it can start while this process ends.
            setup.request_recycling(reason)
        if setup.stop.is_given and self._streams_end_at != -math.inf:
            self._streams_end_at = -math.inf
            self._notify(Notice("closing" if reason is None else "spoilt"))
        if self._streams_end_at is not None and monotonic() >= self._streams_end_at:
            for lane in list(self.lanes.values()):
                if setup.stop.is_given or lane.may_be_endless or not self._is_for_balancer(lane):
                    lane.abandon()
        if self._streams_end_at is not None and not self.lanes and not self._stopped.done():
            has_balancer = self._balancer in self._pulsed_at and self._pinged_by is None
            if setup.stop.is_given or not (has_balancer and self._pulses_until_exit):
                self._loop.call_soon(self._stop)

    def _stop(self) -> None:
        if not self._stopped.done():
            self._stopped.set_result(None)
