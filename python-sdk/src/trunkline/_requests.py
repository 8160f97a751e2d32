"""Routes incoming messages to subscriptions and consumers (PROTOCOL.md §7)."""

import asyncio
import time
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Self

from . import _payloads as payloads
from ._content import SNAPSHOT
from ._errors import MAX_U32, TrunklineError, log, timed_out, warn_once
from ._flow import Backlog, FlowControl
from ._flushes import Flushes
from ._listeners import Listeners
from ._owner import Owner
from ._session import TIMED_TYPES, Session, decode
from ._threads import post
from ._transit import Transit
from ._wire import BEHIND_LATE, HEADER_BYTES, Frame, Route, Run, Type

_LINE_TYPES = frozenset(
    [Type.GAP, Type.END, Type.STATUS, Type.POSITION, Type.SETTLED, Type.RECALL, Type.TIMESTAMP, Type.LOAD, Type.SKIP]
)
# Longest time for which a loop that never waits keeps the event loop from heartbeats and input, in seconds.
LONGEST_TURN = 0.01
# Seconds for which a request outlasts its loop if the application can still read it, and would lose messages otherwise.
# @limit Pause between two loops over a subscription outside `async with` | {seconds} | It ends, and the next read
# resumes it.
LOOP_GRACE = 1


class Turn:
    """Tells a busy loop when to let the event loop run."""

    def __init__(self) -> None:
        self.ends_at = 0.0

    async def next(self) -> None:
        # The task resumes ahead of the input that the loop finds, so only the second wait lets that input through.
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        self.ends_at = time.monotonic() + LONGEST_TURN


@dataclass(eq=False)
class Line:
    """The requests that receive the messages with one line ID (M-58)."""

    id: int
    readers: list["Reader"] = field(default_factory=list)
    # The request that receives the snapshot in progress (M-73).
    joining: "Reader | None" = None
    # Number of live responses on the line, or 0 if they are not counted (M-112).
    count: int = 0
    # Whether the dispatcher has reported the responses as late, and the seconds for which they have waited there.
    is_behind: bool = False
    waited: float = 0


class Reader(ABC):
    """The state of one REQUEST, which outlives sessions."""

    def __init__(self, table: "RequestTable", code: int) -> None:
        self.table = table
        self.code = code
        self.id = 0
        # The nonce of the session that first carried the request (PROTOCOL.md §43.2).
        self.origin = b""
        self.line: Line | None = None
        # The stream's latest sequence number when the request was accepted.
        self.joined = 0
        self.backlog = Backlog(code)
        self.was_accepted = False
        self.is_ended = False
        self.failure: TrunklineError | None = None
        self.changed = asyncio.Event()
        self.turn = Turn()
        # Whether `with` decides when the request ends, and the number of `async for` loops that read it.
        self.is_scoped = False
        self.loops = 0
        # Whether leaving a loop has ended the request, so that the next read opens it again.
        self.was_left = False
        # Whether the application has read since it last left a loop.
        self.is_read = False
        # The application's object, if ending the request while that object exists may lose messages.
        self.handle: weakref.ref[object] | None = None
        self._leaving: asyncio.TimerHandle | None = None

    @abstractmethod
    def request(self, session: Session) -> payloads.Request: ...

    @abstractmethod
    def on_accepted(self, route: Route, accepted: payloads.Accepted) -> None: ...

    @abstractmethod
    def on_run(self, run: Run) -> None: ...

    @abstractmethod
    def on_frame(self, frame: Frame) -> None:
        """Handles a control message on the request's line."""

    @abstractmethod
    def on_lost(self, reason: str) -> None:
        """Called before the request is removed from the line of a lost session."""

    @abstractmethod
    def discard(self) -> None:
        """Drops the buffered messages."""

    def on_delay(self) -> None:  # noqa: B027
        """Called when the responses may have begun or ceased to arrive late."""

    def on_refused(self, error: TrunklineError) -> None:
        self.finish(error)

    def on_waiting(self, reason: str) -> None:
        log.warning("the request for service %d is waiting: %s", self.code, reason)
        self.table.on_waiting(self.code, reason)

    def finish(self, failure: TrunklineError | None, *, cancel: bool = False) -> None:
        if not self.is_ended:
            self.is_ended = True
            self.failure = failure
            self.table.remove(self, cancel=cancel)
            self.changed.set()

    def close(self) -> None:
        """Ends the request for the application. No message is delivered afterwards (M-47)."""
        self.was_left = False
        self.finish(None, cancel=True)
        self.discard()

    def close_from_application(self) -> None:
        if not self.table.owner.is_gone:
            self.table.owner.check()
            self.close()

    @abstractmethod
    def leave(self) -> None:
        """Ends the request because the application has stopped reading it."""

    def on_loop_left(self) -> None:
        self.loops -= 1
        if self._leaving is not None:
            self._leaving.cancel()
        if self.handle is None or self.handle() is None:
            self._leave_if_unread()
        elif not self.is_scoped and not self.is_ended:
            self._leaving = asyncio.get_running_loop().call_later(LOOP_GRACE, self._leave_if_unread)

    def _leave_if_unread(self) -> None:
        if self.loops == 0 and not self.is_scoped and not self.is_read:
            self.abandon()

    def abandon(self) -> None:
        if not self.is_ended:
            self.was_left = True
            self.leave()

    def begin_read(self) -> bool:
        """Records a read, and returns whether the request has to be opened again for it."""
        self.table.owner.check()
        self.is_read = True
        if not self.was_left or self.table.is_closed:
            return False
        text = f"leaving a loop had ended the request for service {self.code}, which is now opened again"
        warn_once(f"{text}: use `async with` to keep it open")
        return True

    async def wait_for_change(self) -> None:
        self.changed.clear()
        await self.changed.wait()

    async def wait_accepted(self, timeout: float | None) -> None:
        self.table.owner.check()
        try:
            async with asyncio.timeout(timeout):
                while not self.was_accepted:
                    if self.is_ended:
                        raise self.failure or TrunklineError._of_call(
                            "CLOSED", "the request ended before it was accepted"
                        )
                    await self.wait_for_change()
        except TimeoutError:
            raise timed_out(f"the request for service {self.code} was not accepted within {timeout} s") from None


class Loop:
    """The iterator of one `async for`. Python has no hook for `break`, but releases the iterator at once.

    Unlike an asynchronous generator, the iterator can be used again after a cancelled wait.
    """

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        reader.loops += 1

    def __aiter__(self) -> Self:
        return self

    def __del__(self) -> None:
        self._reader.is_read = False
        owner = self._reader.table.owner
        if not owner.is_gone:
            post(owner.loop, self._reader.on_loop_left)


class RequestTable:
    def __init__(self, owner: Owner, listeners: Listeners, on_waiting: Callable[[int, str], None]) -> None:
        self.owner = owner
        self.listeners = listeners
        self.on_waiting = on_waiting
        self.session: Session | None = None
        self._readers: dict[int, Reader] = {}
        self._lines: dict[int, Line] = {}
        self._last_id = 0
        self.flow = FlowControl()
        self.flushes = Flushes()
        self.transit = Transit()
        self.is_closed = False

    @property
    def readers(self) -> Iterable[Reader]:
        return self._readers.values()

    def add(self, reader: Reader) -> None:
        while reader.id == 0 or reader.id in self._readers:
            reader.id = self._last_id = self._last_id % MAX_U32 + 1
        self._readers[reader.id] = reader
        reader.backlog.request = reader.id
        self._send(reader)

    def _send(self, reader: Reader) -> None:
        if self.session is None:
            return
        try:
            request = reader.request(self.session).encode()
            self.session.check_size(HEADER_BYTES + len(request))
        except TrunklineError as error:
            reader.finish(error)
            return
        reader.origin = reader.origin or self.session.hello.nonce
        self.session.send_encoded(Type.REQUEST, request, Route(reader.code))
        self.flow.on_requested(reader.backlog)

    def remove(self, reader: Reader, *, cancel: bool) -> None:
        del self._readers[reader.id]
        self._leave_line(reader)
        if cancel and self.session is not None:
            self.session.send(Type.CANCEL, payloads.Cancel(reader.id), Route(reader.code))
        self.flow.forget(reader.backlog)
        self.flushes.on_removed(reader.id)

    def _leave_line(self, reader: Reader) -> None:
        line, reader.line = reader.line, None
        if line is None:
            return
        line.readers.remove(reader)
        if line.joining is reader:
            line.joining = None
        if not line.readers:
            del self._lines[line.id]

    def on_open(self, session: Session) -> None:
        self.session = self.flow.session = session
        self.transit = Transit()
        for reader in list(self._readers.values()):
            self._send(reader)

    def on_lost(self, reason: str) -> None:
        self.session = self.flow.session = None
        self.flushes.on_lost()
        for reader in list(self._readers.values()):
            self._detach(reader, reason)

    def _detach(self, reader: Reader, reason: str) -> None:
        self.flow.on_detached(reader.backlog)
        reader.on_lost(reason)
        self._leave_line(reader)

    def discard(self) -> None:
        """Drops the messages that the application has not read yet."""
        for reader in list(self._readers.values()):
            reader.discard()

    def close(self, failure: TrunklineError | None) -> None:
        self.is_closed = True
        for reader in list(self._readers.values()):
            if failure is None:
                reader.close()
            else:
                reader.finish(failure)

    # ---- Incoming messages ----

    def on_run(self, run: Run) -> None:
        if (line := self._lines.get(run.line)) is not None:
            if line.count > 0 and not run.flags & SNAPSHOT:
                line.count += len(run.messages)
            for reader in list(line.readers):
                reader.on_run(run)
        self.flow.grant()

    def on_frame(self, frame: Frame) -> None:
        match frame.type:
            case Type.ACCEPTED:
                if accepted := decode(payloads.Accepted, frame):
                    self._on_accepted(frame.route, accepted)
            case Type.REFUSED:
                if refused := decode(payloads.Refused, frame):
                    self._on_refused(refused)
            case Type.NOTICE:
                if notice := decode(payloads.Notice, frame):
                    self._on_notice(notice)
            case Type.PAUSE:
                # The request has to pass its authorizer again, and resumes as after a reconnect (PROTOCOL.md §46.4).
                if (paused := self._readers.get(frame.route.line)) is not None:
                    self._detach(paused, (decode(payloads.Status, frame) or payloads.Status()).reason)
                    if not paused.is_ended:
                        self._send(paused)
            case Type.PARSED:
                if (query := self._readers.get(frame.route.line)) is not None:
                    self.flushes.on_declared(query.id, query.code)
            case Type.FLUSHED:
                self.flushes.on_flushed(frame.route.line, frame.route.sequence)
            case Type.DETACH:
                # Each caller has its own request, so there is no sharing to stop (M-183).
                pass
            case Type.BEHIND:
                if (line := self._lines.get(frame.route.line)) is not None:
                    line.is_behind = frame.route.sequence & BEHIND_LATE != 0
                    line.waited = frame.route.generation / 1000
                    for reader in list(line.readers):
                        reader.on_delay()
            case kind if kind in TIMED_TYPES or kind == Type.MARKED:
                self._measure_transit(frame)
            case kind if kind in _LINE_TYPES:
                if (line := self._lines.get(frame.route.line)) is not None:
                    self._on_line_frame(line, frame)
            case _:
                # The SDK drops application-defined messages, but they use credit (M-14).
                self.flow.grant()

    def _measure_transit(self, frame: Frame) -> None:
        transit, now = self.transit, time.monotonic()
        was_late = transit.is_late
        if frame.type == Type.MARKED:
            transit.end_probe(now)
        else:
            transit.arrived(frame.route.generation, now)
            if self.session is not None and transit.start_probe(now):
                self.session.send(Type.MARK)
        if transit.is_late != was_late:
            for reader in list(self._readers.values()):
                reader.on_delay()

    def on_again(self, request: int) -> None:
        """Repeats a consumer's request after the node that stores its queue was lost (M-136)."""
        reader = self._readers.get(request)
        if reader is not None and reader.line is not None:
            self._detach(reader, "the node that stores the queue was lost")
            self._send(reader)

    def _on_accepted(self, route: Route, accepted: payloads.Accepted) -> None:
        reader = self._readers.get(accepted.request)
        if reader is None or (reader.line is not None and reader.line.id == route.line):
            return
        # A second ACCEPTED moves a throttled request from a shared line to its own (M-125).
        is_move = reader.line is not None
        self._leave_line(reader)
        if (line := self._lines.get(route.line)) is None:
            line = self._lines[route.line] = Line(route.line, [])
        reader.line = line
        line.readers.append(reader)
        line.joining = reader if accepted.snapshot else None
        if not (is_move and accepted.snapshot):
            reader.joined = route.sequence
        if not is_move:
            line.count = accepted.count
            reader.was_accepted = True
            self.flow.on_accepted(reader.backlog)
            reader.on_accepted(route, accepted)
            reader.changed.set()
        reader.on_delay()

    def _on_refused(self, refused: payloads.Refused) -> None:
        code, position = refused.code or "REFUSED", refused.position or None
        error = TrunklineError._of_call(code, refused.message, retryable=refused.retryable, position=position)
        if refused.request == 0:
            log.error("the dispatcher refused the offered service codes: %s", error)
        elif (reader := self._readers.get(refused.request)) is not None:
            reader.on_refused(error)

    def _on_notice(self, notice: payloads.Notice) -> None:
        for first, last in pairs(notice.ranges):
            ids = range(first, last + 1) if last - first < len(self._readers) else list(self._readers)
            for each in ids:
                if first <= each <= last and each in self._readers:
                    self._readers[each].on_waiting(notice.message)

    def _on_line_frame(self, line: Line, frame: Frame) -> None:
        if frame.type == Type.GAP and (gap := decode(payloads.Gap, frame)) and gap.reason != "history":
            # Lost live responses count toward the line's total, but lost snapshot responses do not (M-112).
            joined = 0 if line.joining is None else line.joining.joined
            if line.count > 0 and gap.last > joined:
                line.count = line.count + gap.count if gap.first > joined else 0
        for reader in list(line.readers):
            reader.on_frame(frame)


def pairs(values: list[int]) -> list[tuple[int, int]]:
    return list(zip(values[::2], values[1::2], strict=False))
