"""Subscriptions to live services (PROTOCOL.md §7.2 and §7.3)."""

import asyncio
import contextlib
import weakref
from collections import deque
from collections.abc import AsyncIterator
from time import monotonic
from typing import Literal, Self, TypedDict

from . import _payloads as payloads
from ._content import SNAPSHOT
from ._errors import (
    MAX_SEQUENCE,
    MAX_U32,
    TrunklineError,
    check_choice,
    check_integer,
    check_keywords,
    check_seconds,
    check_text,
    check_timeout,
    incomplete_answer,
    log,
    timed_out,
    warn_once,
)
from ._flow import Backlog
from ._messages import After, Event, Gap, Message, SnapshotEnd, State, Status
from ._owner import GONE
from ._params import encode_params
from ._position import Position
from ._receiver import HISTORY_LOST, Receiver
from ._requests import Loop, RequestTable
from ._session import Session
from ._skipping import LATE, SKIPPED, Chunk, Skipper
from ._wire import Frame, Route, Run, SkipMode, Type

# Events use no credit, so a longer series without a message between is merged into one gap and the latest status.
# @limit Consecutive unread events | {count} per subscription | They are merged into the latest status and one gap.
MAX_UNREAD_EVENTS = 1024


class SubscribeOptions(TypedDict, total=False):
    filter: str
    """A CEL expression over `tag`, `key`, `attrs` and `body`, which the dispatcher evaluates."""
    removals: bool
    """Whether a response that fails the filter arrives as a tombstone, if an earlier value of its key passed."""
    start: Literal["kept", "live"] | After
    """`kept` (the default) starts with the retained responses, `live` without them, and `After` resumes."""
    overflow: Literal["dropOldest", "latest", "disconnect", "block"]
    """What the dispatcher does when this subscription falls behind. Default: the service's first policy."""
    return_handler: str
    """How the dispatcher distributes responses, such as `broadcast`, `group` or `latest`."""
    group: str
    """The group whose members divide the responses among themselves."""
    rate: int
    """Responses per second and key, for the return handler `latest`."""


def start_after(start: After) -> payloads.Start:
    if not isinstance(start.epoch, bytes):
        raise TrunklineError._of_call("OPTION_INVALID", "start.epoch must be bytes")
    return payloads.Start(payloads.AFTER, check_integer("start.sequence", start.sequence, 0, MAX_SEQUENCE), start.epoch)


def deadline_of(timeout: float | None) -> float | None:
    return None if timeout is None else monotonic() + check_seconds("timeout", timeout)


class Stream(Receiver):
    """The options and the buffer of one subscription."""

    def __init__(self, table: RequestTable, code: int, params: object, options: SubscribeOptions) -> None:
        super().__init__(table, check_integer("code", code, 0, MAX_U32))
        check_keywords("subscribe", options, SubscribeOptions)
        if "overflow" in options:
            check_choice("overflow", options["overflow"], ("dropOldest", "latest", "disconnect", "block"))
        start = options.get("start", "kept")
        if isinstance(start, After):
            self.position = Position(start_after(start))
        else:
            check_choice("start", start, ("kept", "live"))
            self.position = Position(payloads.Start(payloads.LIVE if start == "live" else payloads.KEPT))
        removals = options.get("removals", False)
        if not isinstance(removals, bool):
            raise TrunklineError._of_call("OPTION_INVALID", "removals must be a bool")
        expression = check_text("filter", options.get("filter", ""))
        self._request = payloads.Request(
            params=encode_params(params),
            filter=expression if expression.strip() else "",
            return_handler=check_text("return_handler", options.get("return_handler", "")),
            group=check_text("group", options.get("group", "")),
            rate=check_integer("rate", options["rate"], 1, MAX_U32) if "rate" in options else 0,
            overflow=options.get("overflow", ""),
            removals=removals,
        )
        for name, handler in (("group", "group"), ("rate", "latest")):
            if options.get(name) and self._request.return_handler in {"broadcast", "group", "latest"} - {handler}:
                text = f"{name} has no effect with the return handler {self._request.return_handler}"
                warn_once(f'{text}: set return_handler="{handler}"')
        self.status = Status("waiting")
        # The events that the application takes next. The blocking API takes them from another thread.
        self.ready: deque[Event] = deque()
        self._buffer: deque[Chunk] = deque()
        self.skipper = Skipper(self._buffer, self.ready)
        # While the responses arrive late, the stream's own status.
        self._hidden: Status | None = None
        self._trailing_events = 0
        # Earlier epochs, each with the event that follows its last message, or `None` if that was discarded.
        self._past_epochs: list[tuple[bytes, Event | None]] = []
        self._is_answer = False
        self._is_partial = False
        # The reason of the first loss, which makes an answer end with an error (PROTOCOL.md §28.1).
        self._loss: str | None = None
        # The last event, until the application takes it. It is outside the buffer, which `close` discards.
        self._end: deque[Status] = deque(maxlen=1)

    def request(self, session: Session) -> payloads.Request:
        return self._request.replace(request=self.id, start=self.position.next_start())

    # ---- Buffer ----

    async def fill(self, deadline: float | None = None) -> bool:
        """Waits until `ready` has an event, and returns false at the end of the stream. Cancelling loses nothing."""
        if self.begin_read():
            self._reopen()
        skipper = self.skipper
        while not self.ready:
            if skipper.has_late_arrivals:
                await skipper.gather()
            elif self._buffer:
                self._past_epochs = self._unread_epochs()
                total = skipper.hand_over(self.backlog.is_throttled)
                self._trailing_events = min(self._trailing_events, len(self._buffer))
                self.table.flow.release(self.backlog, total)
            elif skipper.is_late:
                skipper.set_late(False)
            elif self.failure is not None:
                raise self.failure
            elif self.is_ended:
                return False
            elif deadline is None:
                await self.wait_for_change()
            else:
                await self._wait_until(deadline)
        return True

    async def _wait_until(self, deadline: float) -> None:
        try:
            async with asyncio.timeout(deadline - monotonic()):
                await self.wait_for_change()
        except TimeoutError:
            raise timed_out(f"no message from service {self.code} arrived in time") from None

    @property
    def epoch(self) -> bytes:
        """The epoch of the message that the application has read last."""
        return unread[0][0] if (unread := self._unread_epochs()) else self.position.epoch

    def _unread_epochs(self) -> list[tuple[bytes, Event | None]]:
        if not self._past_epochs:
            return []
        # The blocking API calls this method from another thread, so it iterates over copies.
        unread = {id(chunk.events[0]) for chunk in self._buffer.copy()}.union(map(id, self.ready.copy()))
        return [(epoch, end) for epoch, end in self._past_epochs if end is None or id(end) in unread]

    def discard(self) -> None:
        self._past_epochs = [(epoch, None) for epoch, _ in self._unread_epochs()]
        self.ready.clear()
        self._buffer.clear()
        self.skipper.stop()
        self.skipper.is_late = False

    def finish(self, failure: TrunklineError | None, *, cancel: bool = False) -> None:
        if not self.is_ended:
            ordinary = "the subscription was closed" if cancel else "the stream has completed"
            self.status = Status("ended", ordinary if failure is None else failure.message or failure.code)
            self._end.append(self.status)
        super().finish(failure, cancel=cancel)

    def take_end(self, error: TrunklineError | None = None) -> Status | None:
        """Returns the status `ended` once, to the first read of `events()` that finds the end or fails with `error`."""
        if error is None or error is self.failure:
            with contextlib.suppress(IndexError):
                return self._end.pop()
        if error is not None:
            raise error
        return None

    def leave(self) -> None:
        """Unsubscribes, but keeps the unread messages and the position for a later read."""
        if self.line is not None:
            self.position.count = self.line.count
        self.finish(None, cancel=True)

    def _reopen(self) -> None:
        """Resumes as after a reconnect. From then on, only `close` ends the subscription."""
        self.was_left = self.is_ended = False
        self.status = Status("waiting")
        self._end.clear()
        self.is_scoped = True
        self.id, self.backlog = 0, Backlog(self.code)
        # The credit of these messages has been returned.
        for chunk in self._buffer:
            chunk.size = 0
        self._hidden = None
        self.table.add(self)

    def skip(self, event: Event) -> None:
        """Logs a gap that an application does not see because it iterates over messages only."""
        if isinstance(event, Gap) and event.reason == SKIPPED:
            log.warning("service %d: the reader is late, and skips to the newest messages", self.code)
        elif isinstance(event, Gap):
            log.warning("service %d: lost %s messages (%s)", self.code, event.count or "some", event.reason)

    def _emit(self, event: Status | Gap | SnapshotEnd) -> None:
        if isinstance(event, Gap):
            self._loss = self._loss or event.reason
        if self._trailing_events >= MAX_UNREAD_EVENTS:
            unread = [self._buffer.pop().events[0] for _ in range(self._trailing_events)]
            latest = {type(each): each for each in reversed(unread)}
            merged = [Gap(reason=each.reason) if isinstance(each, Gap) else each for each in latest.values()]
            self._buffer.extend(Chunk([each]) for each in merged)
            self._trailing_events = len(merged)
        self._buffer.append(Chunk([event]))
        self._trailing_events += 1
        self.changed.set()

    def _set_status(self, state: State, reason: str) -> None:
        self.status = Status(state, reason)
        if self._hidden is not None:
            self._hidden = self.status
            if state == "live":
                self.status = LATE
        self._emit(self.status)

    def on_delay(self) -> None:
        line, hidden = self.line, self._hidden
        is_behind = line is not None and (line.is_behind or (self.skipper.is_enabled and self.table.transit.is_late))
        if self.is_ended or is_behind == (hidden is not None):
            return
        own = hidden or self.status
        self._hidden = own if is_behind else None
        if own.state == "live":
            self._set_status("live", "")

    def _set_skip_mode(self, mode: int) -> None:
        self.skipper.is_enabled = mode != SkipMode.NEVER
        self.skipper.is_quiet = mode == SkipMode.QUIET

    # ---- Messages from the dispatcher ----

    def on_accepted(self, route: Route, accepted: payloads.Accepted) -> None:
        previous = self.position.epoch
        self._is_answer |= accepted.answer
        self._is_partial |= accepted.partial
        self._set_skip_mode(SkipMode.QUIET if accepted.quiet else int(accepted.skips))
        is_history_replaced = self._begin(route, accepted)
        if previous not in (b"", accepted.epoch):
            self._past_epochs = [*self._unread_epochs(), (previous, self.status)]
        if is_history_replaced:
            self._report_due_gap()
        if not accepted.snapshot:
            # A repeated answer begins before the position of a subscription that resumes it.
            self._emit(SnapshotEnd(0, self.joined if accepted.answer and accepted.resumed else route.sequence))

    def on_frame(self, frame: Frame) -> None:
        if frame.type == Type.SKIP:
            self._set_skip_mode(frame.route.sequence)
            self.on_delay()
        else:
            super().on_frame(frame)

    def on_lost(self, reason: str) -> None:
        self._hidden = None
        super().on_lost(reason)

    def _complete(self) -> None:
        if self._is_answer and self._is_partial and not self._loss:
            self._emit(HISTORY_LOST)
        self.finish(incomplete_answer(self._loss) if self._is_answer and self._loss else None)

    def _deliver(self, messages: list[Message], run: Run) -> None:
        self._report_due_gap()
        if messages:
            chunk = Chunk(messages, run.size)
            if self.skipper.is_enabled and self.line is not None:
                now = monotonic()
                chunk.since = now if run.flags & SNAPSHOT else self.table.transit.sent_at(now) - self.line.waited
                self.skipper.arrived(chunk, now)
            self._buffer.append(chunk)
            self._trailing_events = 0
            self.table.flow.hold(self.backlog, run.size)
            self.changed.set()


class SubscriptionInfo:
    """The properties that asyncio and blocking subscriptions share."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream

    @property
    def code(self) -> int:
        return self._stream.code

    @property
    def status(self) -> Status:
        """The latest status, which can be ahead of the messages that have been read."""
        if self._stream.table.owner.is_gone and not self._stream.is_ended:
            return Status("ended", GONE)
        status = self._stream.status
        return LATE if status.state == "live" and self._stream.skipper.is_late else status

    @property
    def epoch(self) -> bytes:
        """Identifies the numbering of the last message read. Pass it to `After` to resume in another process."""
        return self._stream.epoch


class Subscription(SubscriptionInfo):
    """The responses of a service. Leaving `async with` unsubscribes.

    Without that block, leaving `async for` does, after a second if you still hold the subscription. A later read
    resumes it as after a reconnect, with a warning, and it then stays open until `close`. Cancelling a read loses
    nothing.

    The iteration stops when the stream completes, and raises `TrunklineError` if the stream is refused or fails.
    """

    def __init__(self, stream: Stream) -> None:
        super().__init__(stream)
        stream.handle = weakref.ref(self)

    async def accepted(self, timeout: float | None = None) -> None:
        """Waits until a provider has accepted the request."""
        await self._stream.wait_accepted(check_timeout(timeout))

    def __aiter__(self) -> AsyncIterator[Message]:
        return _MessageLoop(self._stream)

    async def __anext__(self) -> Message:
        if (message := await self._next_message(None)) is None:
            raise StopAsyncIteration
        return message

    async def receive(self, timeout: float | None = None) -> Message:
        """Returns the next message. Raises TIMEOUT, or NOT_SUBSCRIBED if the stream has completed."""
        if (message := await self._next_message(deadline_of(timeout))) is None:
            raise TrunklineError._of_call("NOT_SUBSCRIBED", "the subscription has ended")
        return message

    async def _next_message(self, deadline: float | None) -> Message | None:
        while (event := await _next_event(self._stream, deadline)) is not None:
            if isinstance(event, Message):
                return event
            self._stream.skip(event)
        return None

    def events(self) -> AsyncIterator[Event]:
        """Iterates over messages, status changes, gaps and the end of the snapshot, in the order of their arrival.

        The last event is the status `ended`, after which the iteration stops or raises the subscription's error.
        """
        return _Events(self._stream)

    async def close(self) -> None:
        """Unsubscribes and discards the unread messages."""
        self._stream.close_from_application()

    async def __aenter__(self) -> Self:
        self._stream.is_scoped = True
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


async def _next_event(stream: Stream, deadline: float | None = None) -> Event | None:
    if monotonic() > stream.turn.ends_at:
        await stream.turn.next()
    # Nothing is awaited between taking an event and returning it, so a cancelled wait loses none.
    return stream.ready.popleft() if stream.ready or await stream.fill(deadline) else None


class _MessageLoop(Loop):
    _reader: Stream

    async def __anext__(self) -> Message:
        # This is `_next_event` inline, because it runs for every message.
        stream = self._reader
        try:
            while True:
                if monotonic() > stream.turn.ends_at:
                    await stream.turn.next()
                if not stream.ready and not await stream.fill():
                    raise StopAsyncIteration
                event = stream.ready.popleft()
                if isinstance(event, Message):
                    return event
                stream.skip(event)
        finally:
            # The traceback of a cancelled task must not keep the iterator alive.
            del self


class _EventLoop(Loop):
    _reader: Stream

    async def __anext__(self) -> Event:
        try:
            return await anext(_Events(self._reader))
        finally:
            del self


class _Events:
    def __init__(self, stream: Stream) -> None:
        self._stream = stream

    def __aiter__(self) -> AsyncIterator[Event]:
        return _EventLoop(self._stream)

    async def __anext__(self) -> Event:
        try:
            event = await _next_event(self._stream) or self._stream.take_end()
        except TrunklineError as error:
            event = self._stream.take_end(error)
        if event is None:
            raise StopAsyncIteration
        return event
