"""One session with a dispatcher, as a state machine without I/O or a clock (PROTOCOL.md §5 and §6)."""

import dataclasses
from typing import Protocol, TypeVar

from . import _payloads as payloads
from ._content import Content
from ._errors import TrunklineError, log
from ._protobuf import Payload
from ._secret import Secret
from ._version import refuse_older_dispatcher
from ._wire import (
    FIRST_APPLICATION_TYPE,
    HEADER_BYTES,
    NO_ROUTE,
    BatchError,
    Frame,
    Route,
    Run,
    Type,
    encode_message,
    split_batch,
)

P = TypeVar("P", bound=Payload)

BATCH_BYTES = 256 * 1024
# A batch of this size is announced by a heartbeat, because some transports hide a partially received batch.
LARGE_BATCH = 1024 * 1024
LIVENESS_FACTOR = 3
# Bytes per second that are assumed while an announced large batch arrives.
SLOWEST_TRANSFER = 256_000
# The messages whose `generation` can be the dispatcher's time, in which case the host receives them too.
TIMED_TYPES = frozenset([Type.HEARTBEAT, Type.CREDIT, Type.MARK])
# The most frequent control messages, which skip the comparisons with the session's own types.
_FREQUENT_TYPES = frozenset([Type.REQUEST, Type.ACCEPTED, Type.INVALIDATED, Type.TIMESTAMP])


def decode(kind: type[P], frame: Frame) -> P | None:
    """Decodes a payload. An undecodable payload drops only its own message (PROTOCOL.md §3.4)."""
    try:
        return kind.decode(frame.body)
    except ValueError as error:
        log.warning("dropped a message with an invalid %s payload: %s", kind.__name__, error)
        return None


def session_lost(reason: str) -> TrunklineError:
    return TrunklineError._of_call("SESSION_LOST", reason, retryable=True)


class SessionHost(Protocol):
    """The environment of a session."""

    def write(self, batch: bytes) -> None: ...
    def schedule_flush(self) -> None: ...
    def on_open(self) -> None: ...
    def on_message(self, item: Frame | Run) -> None: ...
    def on_credit(self) -> None: ...
    def on_end(self, reason: TrunklineError) -> None: ...


class Session:
    def __init__(self, host: SessionHost, hello: payloads.Hello, address: str = "") -> None:
        self.hello = hello
        self.address = address
        self.token = Secret("")
        self.peer = payloads.Welcome()
        self.is_open = False
        self.ended_by: TrunklineError | None = None
        # Data bytes that may still be sent. The last message may take the value below zero (M-35).
        self.credit = 0
        # Data bytes received in this session.
        self.arrived = 0
        # The request ID from which the dispatcher has read no command, according to its BYE. 0 if it is unknown.
        self.unread_from = 0
        self._host = host
        self._limit = 0
        self._granted = hello.credit
        self._batches_sent = 0
        self._batches_received = 0
        self._pending: list[bytes] = []
        self._pending_bytes = 0
        self._silence = 0.0

    def supports(self, feature: str) -> bool:
        return feature in self.peer.features

    def send_hello(self) -> None:
        self._host.write(_control(Type.HELLO, dataclasses.replace(self.hello, token=self.token.reveal())))

    def send(self, kind: Type, payload: Payload | None = None, route: Route = NO_ROUTE) -> None:
        self._enqueue(_control(kind, payload, route))

    def send_encoded(self, kind: Type, payload: bytes, route: Route) -> None:
        self._enqueue(encode_message(kind, route, (0, b"", payload)))

    def send_now(self, kind: Type, payload: Payload, route: Route) -> None:
        """Like `send` and `flush`, but spares the event loop a turn."""
        self._enqueue(_control(kind, payload, route), is_flushed=True)
        self.flush()

    def send_data(self, message: bytes) -> None:
        self.credit -= len(message)
        self._enqueue(message)

    def check_size(self, size: int) -> None:
        if size > self.peer.max_message:
            text = f"the message is {size} bytes, but the dispatcher accepts at most {self.peer.max_message}"
            raise TrunklineError._of_call("MESSAGE_TOO_LARGE", text)

    def _enqueue(self, message: bytes, *, is_flushed: bool = False) -> None:
        if not self.is_open:
            return
        if self._pending_bytes + len(message) > BATCH_BYTES:
            self.flush()
        if not (self._pending or is_flushed):
            self._host.schedule_flush()
        self._pending.append(message)
        self._pending_bytes += len(message)

    def flush(self) -> None:
        if not self._pending:
            return
        batch = b"".join(self._pending)
        self._pending.clear()
        self._pending_bytes = 0
        if len(batch) >= LARGE_BATCH:
            self._write(_control(Type.HEARTBEAT, payloads.Heartbeat(self._batches_sent, len(batch))))
        self._write(batch)

    def _write(self, batch: bytes) -> None:
        self._batches_sent += 1
        self._host.write(batch)

    def grant(self, consumed: int) -> None:
        """Returns credit for the first `consumed` data bytes of the session (M-38)."""
        window = self.hello.credit
        if consumed + window - self._granted >= min(32 * 1024, window // 4):
            self._granted = consumed + window
            self.send(Type.CREDIT, payloads.Credit(self._granted))

    @property
    def tick_interval(self) -> float:
        return min(self.hello.heartbeat_ms, max(10, self.peer.heartbeat_ms)) / 1000

    def tick(self) -> None:
        """Sends a heartbeat and checks the dispatcher's liveness. The host calls this every `tick_interval` seconds.

        Silence is counted in ticks, so time during which this process was blocked does not count against the peer.
        """
        if not self.is_open:
            return
        if self._silence >= LIVENESS_FACTOR * max(10, self.peer.heartbeat_ms) / 1000:
            self.end(session_lost("the dispatcher has stopped sending heartbeats"))
            return
        self._silence += self.tick_interval
        self.flush()
        self._write(_control(Type.HEARTBEAT, payloads.Heartbeat(self._batches_sent)))

    def heard(self) -> None:
        """Records that a batch, or part of one, has arrived (M-28)."""
        self._silence = 0

    def receive(self, batch: bytes) -> None:
        if self.ended_by is not None or not batch:
            return
        try:
            items = split_batch(batch, self.hello.max_message)
        except BatchError as error:
            self._drop(batch, error)
            return
        self.heard()
        first = items[0]
        if not self.is_open:
            self._receive_answer(items)
        elif isinstance(first, Run) or first.type not in (Type.HELLO, Type.WELCOME):
            for item in items:
                if self.is_open:
                    self._handle(item)
            self._batches_received += 1

    def _drop(self, batch: bytes, error: BatchError) -> None:
        if self.is_open:
            self._batches_received += 1
        elif error.fault == "version" and batch[error.at + 5] == Type.BYE:
            text = f"the dispatcher uses protocol version {batch[error.at + 4]}"
            self.end(TrunklineError._of_call("VERSION_UNSUPPORTED", text))
            return
        log.warning("dropped a batch: %s", error)

    def _receive_answer(self, items: list[Frame | Run]) -> None:
        """Handles a batch before the session is open, when only WELCOME and BYE apply (M-16)."""
        for item in items:
            if isinstance(item, Run):
                continue
            if item.type == Type.BYE:
                self._handle(item)
            elif item.type == Type.WELCOME and (welcome := decode(payloads.Welcome, item)):
                if welcome.nonce == self.hello.nonce and welcome.heartbeat_ms > 0:
                    self._open(welcome)
                return

    def _open(self, welcome: payloads.Welcome) -> None:
        self.peer = welcome
        if refusal := refuse_older_dispatcher(self.address, welcome.version):
            self._write(_control(Type.BYE, payloads.Bye(refusal.code, refusal.message, retryable=True)))
            self.end(refusal)
            return
        self.credit = self._limit = welcome.credit
        self.is_open = True
        self._host.on_open()

    @property
    def was_refused(self) -> bool:
        """Whether this side has answered the WELCOME with BYE, because the dispatcher is too old."""
        return self.peer.heartbeat_ms > 0 and refuse_older_dispatcher(self.address, self.peer.version) is not None

    def _handle(self, item: Frame | Run) -> None:
        if isinstance(item, Frame) and item.type in _FREQUENT_TYPES:
            self._host.on_message(item)
            return
        if isinstance(item, Frame) and item.type in TIMED_TYPES and item.route.generation:
            self._host.on_message(item)
        if isinstance(item, Run) or item.type == Type.PUBLISH or item.type >= FIRST_APPLICATION_TYPE:
            self.arrived += item.size
            self._host.on_message(item)
        elif item.type == Type.HEARTBEAT:
            self._receive_heartbeat(decode(payloads.Heartbeat, item))
        elif item.type == Type.CREDIT:
            credit = decode(payloads.Credit, item)
            if credit is not None and credit.limit > self._limit:
                self.credit += credit.limit - self._limit
                self._limit = credit.limit
                self._host.on_credit()
        elif item.type == Type.MARK:
            self.send(Type.MARKED, None, Route(sequence=item.route.sequence))
        elif item.type == Type.RESET:
            self.end(session_lost("the dispatcher has reset the session"))
        elif item.type == Type.BYE:
            if bye := decode(payloads.Bye, item):
                self.unread_from = item.route.sequence
                self.flush()
                self.end(TrunklineError._of_call(bye.code or "CLOSED", bye.message, retryable=bye.retryable))
        else:
            self._host.on_message(item)

    def _receive_heartbeat(self, heartbeat: payloads.Heartbeat | None) -> None:
        if heartbeat is None:
            return
        self._silence = -heartbeat.next_bytes / SLOWEST_TRANSFER
        if heartbeat.batches != self._batches_received:
            self._write(_control(Type.RESET))
            self.end(session_lost("batches were lost"))

    def close(self, reason: TrunklineError) -> None:
        """Sends the pending messages and BYE (M-31)."""
        if self.is_open:
            self.flush()
            self._write(_control(Type.BYE, payloads.Bye("CLOSED")))
        self.end(reason)

    def end(self, reason: TrunklineError) -> None:
        if self.ended_by is None:
            self.ended_by = reason
            self.is_open = False
            self._pending.clear()
            self._host.on_end(reason)


def _control(kind: Type, payload: Payload | None = None, route: Route = NO_ROUTE) -> bytes:
    return encode_message(kind, route, (0, b"", b"" if payload is None else payload.encode()))


def size_of(content: Content) -> int:
    return HEADER_BYTES + len(content.meta) + len(content.body)
