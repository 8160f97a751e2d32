"""The protocol state of a queue consumer (PROTOCOL.md §17.2 and §18.3)."""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from time import monotonic
from typing import Literal, Required, TypedDict

from . import _payloads as payloads
from ._content import REDELIVERED
from ._errors import (
    MAX_U32,
    TrunklineError,
    check_choice,
    check_flag,
    check_integer,
    check_keywords,
    check_listener,
    check_seconds,
    check_text,
    log,
    shorten,
    timed_out,
)
from ._failures import describe, describe_permanent, is_permanent
from ._messages import After, Gap, Message
from ._receiver import HISTORY_LOST
from ._requests import Reader, RequestTable, pairs
from ._resume_position import ResumePosition
from ._session import Session, decode
from ._settlements import ACK, ENDED, LATE_ACK, Settlement, Settlements
from ._subscribing import start_after
from ._wire import Frame, Route, Run, Type

MAX_WINDOW = 65_536
MAX_REASON = 1000
# Messages that start less than this many seconds apart form a burst.
BURST_GAP = 0.001
# Maximum time for which `on_gap` delays the delivery after a gap of a recording, in seconds.
GAP_LISTENER_WAIT = 1.0


class ConsumeOptions(TypedDict, total=False):
    group: Required[str | None]
    """The consumer group, whose members share the messages, or `None` for a private copy of each message."""
    filter: str
    """A CEL expression over `tag`, `key`, `attrs` and `body`. All members of a group must use the same filter."""
    start: Literal["earliest", "latest"] | After
    """Where a new group starts. Default: `earliest`, or `latest` with `group=None`."""
    window: int
    """Most unacknowledged messages, including the prefetched ones. Default: 256, or `concurrency` if that is higher."""
    concurrency: int
    """Number of messages that are processed at once. Default: 1."""
    ack_timeout: float
    """Seconds allowed for each message from the start of its processing. Default: the queue's `ackTimeout`."""
    on_gap: Callable[[Gap], object] | None
    """Is called when the queue has dropped messages before this consumer received them, or a recording has missed some.

    The next message of a recording waits up to a second for it.
    """


@dataclass(slots=True, eq=False)
class Delivery:
    message: Message
    size: int
    # Arrival index on the line, counted from 1.
    index: int
    published_ms: int
    is_settled: bool = False
    is_aborted: bool = False
    # Whether a handler or the body of a loop is working on the message. The SDK cannot see the end of other work.
    is_running: bool = False
    # Whether the message was rejected because the application had left its loop.
    was_left: bool = False
    # The line on which the dispatcher has recalled the message, and still accepts its acknowledgement.
    recalled_on: Settlements | None = None
    on_abort: Callable[[], object] | None = None

    def abort(self) -> None:
        self.is_aborted = True
        if self.on_abort is not None:
            self.on_abort()

    def watch(self, on_abort: Callable[[], object]) -> None:
        """Calls `on_abort` at least once if the message returns to the queue. Any thread may call this method."""
        self.on_abort = on_abort
        if self.is_aborted:
            on_abort()


def nack_settlement(delay: float | None, reason: str, permanent: bool = False) -> Settlement:
    delay_ms = None if delay is None else round(check_seconds("delay", delay) * 1000)
    text = shorten(reason if isinstance(reason, str) else repr(reason), MAX_REASON)
    return Settlement(Type.NACK, delay_ms, text, permanent=check_flag("permanent", permanent))


def extend_settlement(name: str, seconds: float | None) -> Settlement:
    return Settlement(Type.EXTEND, None if seconds is None else round(check_seconds(name, seconds, 0.001) * 1000))


def _reason_of(error: BaseException) -> str:
    """The text of a KeyError is only the key, so it needs its type."""
    return f"{type(error).__name__}: {describe(error)}" if isinstance(error, KeyError) else describe(error)


def _failure_settlement(error: BaseException) -> Settlement:
    if is_permanent(error):
        return nack_settlement(None, describe_permanent(error), permanent=True)
    return nack_settlement(None, _reason_of(error))


def _group_of(options: ConsumeOptions) -> str:
    """Returns the group's name on the wire, which is empty for a private copy."""
    group = options.get("group", "")
    if group is None:
        return ""
    if group != "":
        return check_text("group", group)
    problem = "must not be empty" if "group" in options else "is required"
    forms = 'pass group="workers" to share the messages among workers, or group=None for a private copy'
    raise TrunklineError._of_call("OPTION_INVALID", f"group {problem}: {forms}")


class Deliveries(Reader):
    def __init__(self, table: RequestTable, code: int, options: ConsumeOptions) -> None:
        super().__init__(table, check_integer("code", code, 1, MAX_U32))
        check_keywords("consume", options, ConsumeOptions)
        group = _group_of(options)
        start = options.get("start", "earliest" if group else "latest")
        if isinstance(start, After):
            first = start_after(start)
        else:
            check_choice("start", start, ("earliest", "latest"))
            first = payloads.Start(payloads.LIVE if start == "latest" else payloads.KEPT)
        self.concurrency = check_integer("concurrency", options.get("concurrency", 1), 1, MAX_WINDOW)
        self._request = payloads.Request(
            filter=check_text("filter", options.get("filter", "")).strip(),
            group=group,
            start=first,
            window=check_integer("window", options.get("window", max(256, self.concurrency)), 1, MAX_WINDOW),
            concurrency=self.concurrency,
            reports_ends=True,
        )
        self._on_gap = check_listener("on_gap", options.get("on_gap"))
        self._unconfirmed = 0
        # The number of reads that wait for a message.
        self._idle = 0
        # Whether the dispatcher may still count a handler as occupied by a message that it has taken back.
        self._owes_idle_report = False
        # Whether the queue has a `rate`, so that `concurrency` limits the unsettled messages.
        self._is_paced = False
        self._has_warned_of_limit = False
        self._burst_ends_at = 0.0
        self._extension = extend_settlement("ack_timeout", options["ack_timeout"]) if "ack_timeout" in options else None
        self.is_stopping = False
        # Whether `run` reads the messages, and calls `conclude` for each.
        self.has_handler = False
        # The tasks that call the handler of `run`.
        self.workers: list[asyncio.Task[None]] = []
        # Whether the consumer ends as soon as the application has settled its messages.
        self._is_leaving = False
        self._waiting: deque[Delivery] = deque()
        # The gaps of a recording that follow waiting deliveries, each with the number of deliveries before it.
        self._gaps: deque[tuple[int, Gap]] = deque()
        # Deliveries that the application has taken and that this consumer still holds, by sequence number.
        self._held: dict[int, Delivery] = {}
        # Recalled deliveries whose key waits for the report that the application has finished with them.
        self._overrunning: set[Delivery] = set()
        # The deliveries at which the application has left a loop. It may still settle them until `reject_left`.
        self.left: deque[Delivery] = deque()
        self._settlements: Settlements | None = None
        # The dispatcher reports the publish time before the first delivery.
        self._published_ms = 0
        # The dispatcher stores no position for a private group, so the consumer tracks one.
        self.is_private = group == ""
        # None until the dispatcher has accepted the consumer.
        self._position: ResumePosition | None = None
        self._options = options

    def request(self, session: Session) -> payloads.Request:
        request = self._request.replace(request=self.id)
        if self._position is not None:
            request.start = payloads.Start(payloads.AFTER, self._position.request(), self._position.epoch)
        return request

    # ---- Calls from the application ----

    async def take(self, deadline: float | None = None) -> Delivery | None:
        """Waits for the next delivery. Returns `None` once the consumer has been stopped or closed."""
        self.table.owner.check()
        if monotonic() > self.turn.ends_at:
            await self.turn.next()
        while (settlements := self._line_if_ready()) is None:
            if self._follows_gap():
                await self._report_next_gap()
                continue
            if self.failure is not None:
                raise self.failure
            if self.is_ended or self.is_stopping:
                return None
            self._idle += 1
            try:
                self._report_idle()
                if self._held and not self.has_handler and not self._has_warned_of_limit:
                    # A task that the application has just created may be about to settle a message.
                    asyncio.get_running_loop().call_soon(self._warn_if_full)
                async with asyncio.timeout(None if deadline is None else deadline - monotonic()):
                    await self.wait_for_change()
            except TimeoutError:
                raise timed_out(f"no message from queue {self.code} arrived in time") from None
            finally:
                self._idle -= 1
        delivery = self._begin(settlements)
        # The application may block the event loop or end the process, and the dispatcher would then blame the previous
        # message. A burst shares one write, so its messages can be blamed wrongly, but only on their first delivery.
        if monotonic() >= self._burst_ends_at or delivery.message._has(REDELIVERED):
            settlements.flush()
        self._burst_ends_at = monotonic() + BURST_GAP
        return delivery

    def conclude_and_take(self, delivery: Delivery, error: BaseException | None) -> Delivery | None:
        """Like `conclude`, and then `take` if that need not wait. Both are reported before this method returns."""
        if (settlements := self._line_if_ready()) is None:
            self.conclude(delivery, error)
            return None
        settlements.hold()
        try:
            self.conclude(delivery, error)
            return self._begin(settlements)
        finally:
            settlements.flush()

    def _line_if_ready(self) -> Settlements | None:
        """Returns nothing unless a delivery can begin."""
        return self._settlements if self._waiting and not (self.is_stopping or self._follows_gap()) else None

    def _follows_gap(self) -> bool:
        return bool(self._gaps) and (not self._waiting or self._gaps[0][0] < self._waiting[0].index)

    async def _report_next_gap(self) -> None:
        """Lets the listener run before the next delivery. The wait is limited, because it may stop this consumer."""
        self._report(self._gaps.popleft()[1])
        if self._on_gap is not None and (running := self.table.listeners.running()):
            await asyncio.wait(running, timeout=GAP_LISTENER_WAIT)

    def _report_idle(self) -> None:
        """The dispatcher sends nothing after a timeout while it counts all handlers as occupied."""
        if self._owes_idle_report and self._idle > 0 and not self._waiting and self._settlements is not None:
            self._owes_idle_report = self._idle + len(self._held) < self.concurrency
            self._settlements.report_idle(self._idle)

    def _warn_if_full(self) -> None:
        """Explains why a read has to wait. This is no error, because another task may settle the messages."""
        window = self._request.window
        is_paced = self._is_paced and self.concurrency <= window
        if self._has_warned_of_limit or len(self._held) < (self.concurrency if is_paced else window):
            return
        self._has_warned_of_limit = True
        paced = f"concurrency ({self.concurrency}), which is the limit on a queue with a rate"
        text = (
            "queue %d: no message arrives until one is settled or times out: unsettled messages fill the consumer's "
            "%s. Call ack() or nack() on every message, also on one that you skip, or raise the limit "
            "(first message: %d)"
        )
        log.warning(text, self.code, paced if is_paced else f"window ({window})", min(self._held))

    async def receive(self, deadline: float | None) -> Delivery:
        if (delivery := await self.take(deadline)) is None:
            raise TrunklineError._of_call("NOT_SUBSCRIBED", "the consumer has ended")
        return delivery

    async def fetch(self, count: int, deadline: float | None) -> list[Delivery]:
        """Waits for one delivery, and adds those that have arrived with it."""
        check_integer("count", count, 1, self._request.window)
        try:
            batch = [await self.receive(deadline)]
        except TimeoutError:
            return []
        while len(batch) < count and self._waiting and self._settlements is not None and not self._follows_gap():
            batch.append(self._begin(self._settlements))
        return batch

    def _begin(self, settlements: Settlements) -> Delivery:
        delivery = self._waiting.popleft()
        delivery.is_running = self.has_handler
        self.table.flow.release(self.backlog, delivery.size)
        self._held[delivery.message.sequence] = delivery
        if len(self._held) > MAX_WINDOW:
            # The oldest deliveries have timed out, and the application has never settled them.
            self._held = dict(list(self._held.items())[-self._request.window :])
        settlements.begun = delivery.index
        settlements.schedule_flush()
        if self._extension is not None:
            settlements.add(self._extension, delivery.message.sequence)
        return delivery

    def stop(self) -> None:
        self.was_left = False
        self._stop()

    def _stop(self) -> None:
        self.is_stopping = True
        if self._settlements is not None:
            self.table.flow.stop(self.backlog)
            self._hand_back()
        self.changed.set()

    def warn_of_unsettled(self) -> None:
        if self._held:
            text = (
                "queue %d: stop() discards the acknowledgements of running jobs, which may run again: "
                "stop the consumer before the client (jobs: %d, first message: %d)"
            )
            log.warning(text, self.code, len(self._held), min(self._held))

    async def close_when_finished(self) -> None:
        """Closes a stopping consumer once its handlers have returned and its messages are settled."""
        self.table.owner.check()
        if asyncio.current_task() in self.workers:
            # A handler cannot wait for itself. `run` closes the consumer.
            return
        if self.workers:
            await asyncio.wait(self.workers)
        while self._held or self._unconfirmed:
            await self.wait_for_change()
        self.close()

    def leave(self) -> None:
        """Stops the consumer, and closes it once the application has settled the messages that it has taken."""
        self._is_leaving = True
        self._stop()
        self._close_if_left()

    def _close_if_left(self) -> None:
        if self.is_stopping:
            self.changed.set()
        if self._is_leaving and not self._held and not self._unconfirmed:
            self.finish(None, cancel=True)

    def successor(self) -> "Deliveries":
        """Opens a consumer that continues where this one was left. Only `close` ends it."""
        other = Deliveries(self.table, self.code, self._options)
        other.is_scoped = True
        if self._position is not None:
            other._position = self._position.without(self._held.keys())
        self.table.add(other)
        return other

    def _hand_back(self) -> None:
        """Returns the buffered messages to the group."""
        waiting, self._waiting = self._waiting, deque()
        self.table.flow.release(self.backlog, sum(each.size for each in waiting))
        if self._settlements is not None:
            self._settlements.hand_back([each.message.sequence for each in waiting], stop=self.is_stopping)

    async def settle(self, delivery: Delivery, settlement: Settlement) -> None:
        """Sends an ACK, NACK or EXTEND, and waits for the dispatcher's confirmation."""
        self.table.owner.check()
        waiter = asyncio.get_running_loop().create_future()
        self._unconfirmed += 1
        try:
            self._settle(delivery, settlement, waiter)
            await waiter
        finally:
            self._unconfirmed -= 1
            self._close_if_left()

    def conclude(self, delivery: Delivery, error: BaseException | None) -> None:
        """Settles a delivery whose handler has returned or raised, unless the handler has settled it."""
        if not delivery.is_settled and not self.is_ended:
            try:
                self._settle(delivery, ACK if error is None else _failure_settlement(error), None)
            except TrunklineError as failure:
                log.warning("queue %d: %s", self.code, failure.message)
        self.report_end(delivery)

    def reject_left(self) -> None:
        """Rejects the unsettled deliveries at which the application has left a loop."""
        while self.left:
            delivery = self.left.popleft()
            if self._held.get(delivery.message.sequence) is delivery:
                self._settle(delivery, nack_settlement(None, "the loop exited"), None)
                delivery.was_left = True
                delivery.abort()
        self._close_if_left()

    def report_end(self, delivery: Delivery) -> None:
        """Records that a handler or the body of a loop has ended, which frees the key of a recalled message."""
        delivery.is_running = False
        if delivery in self._overrunning and self._settlements is not None:
            self._overrunning.remove(delivery)
            self._settlements.add(ENDED, delivery.message.sequence)

    def _settle(self, delivery: Delivery, settlement: Settlement, waiter: asyncio.Future[None] | None) -> None:
        sequence = delivery.message.sequence
        if delivery.was_left:
            text = f"message {sequence} was rejected because its loop was left"
            raise TrunklineError._of_call(
                "NOT_HELD", f"{text}: settle it in the loop, or read it with receive or fetch"
            )
        if delivery.is_settled:
            raise TrunklineError._of_call("NOT_HELD", f"message {sequence} has already been settled")
        delivery.is_settled = settlement.type != Type.EXTEND
        if self._settlements is None or self._held.get(sequence) is not delivery:
            # Only an explicit `ack` has a waiter. A handler may return because it was aborted.
            if (
                settlement == ACK
                and waiter is not None
                and (line := delivery.recalled_on)
                and line is self._settlements
            ):
                line.add(LATE_ACK, sequence, waiter)
                return
            text = f"message {sequence} returned to the queue because its ack_timeout expired or its session ended"
            hint = "a session also ends if the event loop is blocked for longer than the dispatcher's session.patience"
            raise TrunklineError._of_call("NOT_HELD", f"{text} ({hint})")
        if delivery.is_settled:
            del self._held[sequence]
        if settlement.type == Type.ACK and self._position is not None:
            self._position.acknowledged(sequence)
        self._settlements.add(settlement, sequence, waiter)

    def finish(self, failure: TrunklineError | None, *, cancel: bool = False) -> None:
        if cancel and self._settlements is not None:
            self._settlements.flush()
        super().finish(failure, cancel=cancel)
        self.discard()

    def discard(self) -> None:
        self.table.flow.release(self.backlog, sum(each.size for each in self._waiting))
        self._waiting.clear()
        for delivery in self._held.values():
            delivery.abort()
        self._held.clear()
        self._overrunning.clear()
        # The dispatcher repeats these gaps in the next session.
        self._gaps.clear()
        self._owes_idle_report = False
        if self._settlements is not None:
            self._settlements.close()
        self._settlements = None
        self.changed.set()

    # ---- Messages from the dispatcher ----

    def on_lost(self, reason: str) -> None:
        self.discard()

    def on_accepted(self, route: Route, accepted: payloads.Accepted) -> None:
        if self.table.session is not None:
            self._settlements = Settlements(self.table.session, Route(self.code, route.line))
        self._is_paced = accepted.paced
        if self.is_private:
            self._resume(accepted.epoch, route.sequence)
        if self.is_stopping:
            self._stop()
            self._close_if_left()

    def _resume(self, epoch: bytes, sequence: int) -> None:
        """Continues from the position of a private group, unless the queue has restarted its sequence numbering."""
        position = self._position
        if position is None or not epoch or position.epoch != epoch or sequence < position.requested:
            if position is not None:
                self._report(HISTORY_LOST)
            position = self._position = ResumePosition(epoch, sequence)
        position.begin_session()

    def _report(self, gap: Gap) -> None:
        log.warning("queue %d: lost %s messages (%s)", self.code, gap.count or "some", gap.reason)
        self.table.listeners.call(self._on_gap, gap)

    def on_run(self, run: Run) -> None:
        if (settlements := self._settlements) is None:
            return
        if self.is_stopping:
            settlements.received += len(run.messages)
            settlements.hand_back([message.sequence for message in run.messages], stop=True)
            return
        size = max(1, run.size // len(run.messages))
        before = len(self._waiting)
        for message in run.messages:
            settlements.received += 1
            if message._has(REDELIVERED) and message.sequence in self._held:
                # The new delivery replaces one that a handler may still be processing (M-111).
                self._take_back(message.sequence)
            if self._position is not None and not self._position.receive(message):
                settlements.add(ACK, message.sequence)
            else:
                self._waiting.append(Delivery(message, size, settlements.received, self._published_ms))
        self.table.flow.hold(self.backlog, size * (len(self._waiting) - before))
        self.changed.set()

    def on_frame(self, frame: Frame) -> None:
        if frame.type == Type.TIMESTAMP:
            self._published_ms = frame.route.sequence
        elif frame.type == Type.SETTLED and (settled := decode(payloads.Settled, frame)):
            self._on_settled(settled)
        elif frame.type == Type.RECALL and (recall := decode(payloads.Recall, frame)):
            self._on_recall(pairs(recall.ranges), recall.awaits_end)
            if recall.hand_back and self._waiting:
                self._hand_back()
            self._report_idle()
            self._close_if_left()
        elif frame.type == Type.GAP and (gap := decode(payloads.Gap, frame)):
            self._on_gap_frame(Gap(gap.count, gap.first, gap.last, gap.reason))
        elif frame.type == Type.END and (end := decode(payloads.End, frame)):
            self.finish(TrunklineError._of_call(end.code or "SERVICE_REMOVED", end.message))

    def _on_gap_frame(self, gap: Gap) -> None:
        if gap.reason == "recording" and self._settlements is not None:
            self._gaps.append((self._settlements.received, gap))
            self.changed.set()
            return
        loss = gap if self._position is None else self._position.apply_gap(gap)
        # A range with a count of 0 lists dead letters or scheduled messages, which are not lost (M-99).
        if loss is not None and (loss.count > 0 or loss.first == 0):
            self._report(loss)

    def _on_settled(self, settled: payloads.Settled) -> None:
        if self._settlements is not None:
            self._settlements.on_settled(settled)

    def _take_back(self, sequence: int) -> None:
        delivery = self._held.pop(sequence)
        delivery.recalled_on = self._settlements
        delivery.abort()

    def _on_recall(self, ranges: list[tuple[int, int]], awaits_end: bool) -> None:
        def is_recalled(delivery: Delivery) -> bool:
            return any(first <= delivery.message.sequence <= last for first, last in ranges)

        if self._position is not None and ranges:
            held = self._held.keys() | {each.message.sequence for each in self._waiting}
            self._position.reopen(ranges, self._request.window, held)
        self.table.flow.release(self.backlog, sum(each.size for each in self._waiting if is_recalled(each)))
        self._waiting = deque(each for each in self._waiting if not is_recalled(each))
        taken = list(filter(is_recalled, self._held.values()))
        for delivery in taken:
            self._take_back(delivery.message.sequence)
        if awaits_end:
            self._await_ends(ranges, [each for each in taken if each.is_running])
        self._owes_idle_report |= bool(ranges)

    def _await_ends(self, ranges: list[tuple[int, int]], running: list[Delivery]) -> None:
        """Frees the keys of the recalled messages on which no handler or loop is working."""
        self._overrunning.update(running)
        busy = {each.message.sequence for each in running}
        for first, last in ranges:
            for sequence in range(first, min(last, first + self._request.window) + 1):
                if sequence not in busy and self._settlements is not None:
                    self._settlements.add(ENDED, sequence)
