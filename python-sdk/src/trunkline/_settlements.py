"""Batches a consumer's ACK, NACK and EXTEND messages, and matches their replies (PROTOCOL.md §17.3 and §18.3)."""

import asyncio
from dataclasses import dataclass, field
from typing import NamedTuple

from . import _payloads as payloads
from ._errors import MAX_U32, TrunklineError, log
from ._requests import pairs
from ._session import Session
from ._wire import Route, Type

MAX_RANGES = 512


class Settlement(NamedTuple):
    type: Type
    # In a NACK, `None` leaves the delay to the queue's retry policy.
    delay_ms: int | None = None
    reason: str = ""
    hand_back: bool = False
    stop: bool = False
    idle: int = 0
    permanent: bool = False
    late: bool = False
    ended: bool = False


ACK = Settlement(Type.ACK)
LATE_ACK = Settlement(Type.ACK, late=True)
ENDED = Settlement(Type.EXTEND, ended=True)


@dataclass
class _Call:
    settlement: Settlement
    ranges: list[int] = field(default_factory=list)
    waiters: list[tuple[int, asyncio.Future[None]]] = field(default_factory=list)


class Settlements:
    """The settlements of one consumer on one line."""

    def __init__(self, session: Session, route: Route) -> None:
        # The number of deliveries on the line, and the arrival index of the last one that a handler has started.
        self.received = 0
        self.begun = 0
        self._session = session
        self._route = route
        self._loop = asyncio.get_running_loop()
        self._unsent: list[_Call] = []
        self._unanswered: dict[int, _Call] = {}
        self._last_call = 0
        self._reported = 0
        self._is_flush_due = False

    def add(self, settlement: Settlement, sequence: int, waiter: asyncio.Future[None] | None = None) -> None:
        """Queues a settlement. Without a `waiter`, a failure is only logged."""
        call = self._unsent[-1] if self._unsent else None
        if (
            call is None
            or call.settlement != settlement
            or bool(call.waiters) != (waiter is not None)
            or len(call.ranges) >= 2 * MAX_RANGES
        ):
            call = _Call(settlement)
            self._unsent.append(call)
        if call.ranges and call.ranges[-1] == sequence - 1:
            call.ranges[-1] = sequence
        else:
            call.ranges += (sequence, sequence)
        if waiter is not None:
            call.waiters.append((sequence, waiter))
        self.schedule_flush()

    def hand_back(self, sequences: list[int], *, stop: bool) -> None:
        """Returns the messages that no handler has started. With `stop`, the dispatcher also sends no more."""
        settlement = Settlement(Type.EXTEND, hand_back=True, stop=stop)
        self._unsent.append(_Call(settlement))
        for sequence in sequences:
            self.add(settlement, sequence)
        self.flush()

    def report_idle(self, idle: int) -> None:
        """Tells the dispatcher how many handlers wait for a message, after the outcomes of their last messages."""
        self._unsent.append(_Call(Settlement(Type.EXTEND, idle=idle)))
        self.flush()

    def schedule_flush(self) -> None:
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self.flush)

    def hold(self) -> None:
        """Announces that the caller flushes in this step, which spares the event loop a turn."""
        self._is_flush_due = True

    def flush(self) -> None:
        self._is_flush_due = False
        calls, self._unsent = self._unsent, []
        if not calls and self.begun != self._reported:
            calls = [_Call(Settlement(Type.EXTEND))]
        self._reported = self.begun
        # The next handler may block the event loop or crash the process, so the settlements leave now.
        for call in calls:
            send = self._session.send_now if call is calls[-1] else self._session.send
            send(call.settlement.type, self._payload_of(call), self._route)
        self._session.flush()

    def _payload_of(self, call: _Call) -> payloads.Settle:
        kind, delay_ms, reason, hand_back, stop, idle, permanent, late, ended = call.settlement
        settle = payloads.Settle(0, call.ranges, delay_ms or 0, reason, self.begun, self.received)
        settle.immediate = delay_ms == 0 and kind == Type.NACK
        settle.hand_back, settle.stop = hand_back, stop
        settle.reports_idle, settle.idle = True, idle
        settle.permanent, settle.late, settle.ended = permanent, late, ended
        # A message that has timed out before it is handed back is no failure.
        if call.waiters or hand_back:
            settle.call = self._last_call = self._last_call % MAX_U32 + 1
            self._unanswered[settle.call] = call
        return settle

    def on_settled(self, settled: payloads.Settled) -> None:
        failed = pairs(settled.failed)
        code = settled.code or "NOT_HELD"
        call = self._unanswered.pop(settled.call, None)
        if call is None:
            log.warning("queue %d: cannot settle messages %s: %s: %s", self._route.code, failed, code, settled.message)
            return
        for sequence, waiter in call.waiters:
            if waiter.done():
                continue
            if any(first <= sequence <= last for first, last in failed) or (settled.code and not failed):
                waiter.set_exception(
                    TrunklineError._of_call(code, settled.message or f"message {sequence} is not held")
                )
            else:
                waiter.set_result(None)

    def close(self) -> None:
        for call in (*self._unsent, *self._unanswered.values()):
            for _, waiter in call.waiters:
                if not waiter.done():
                    text = "the session or the consumer ended before the reply: the message may be redelivered"
                    waiter.set_exception(TrunklineError._of_call("DISCONNECTED", text, retryable=True))
        self._unsent.clear()
        self._unanswered.clear()
        self._reported = self.begun
