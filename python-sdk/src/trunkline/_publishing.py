"""Publishes to queues. A message keeps its publish number across sessions, so it is stored once (PROTOCOL.md §17.1)."""

import asyncio
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TypedDict

from . import _payloads as payloads
from ._content import ID, JSON, TIMED, Attribute, Content, Meta, encode_body, encode_meta
from ._errors import MAX_U32, PublishManyError, TrunklineError, check_integer, check_text, timed_out
from ._messages import Publication
from ._models import field_names
from ._session import Session, size_of
from ._wire import Route, Type, encode_message

# A publish waits while this many messages or bytes are unconfirmed.
# @limit Unconfirmed publishes or pushes | {count} or {bytes MAX_UNCONFIRMED_BYTES} | Further publishes wait, and
# pushes are rejected.
MAX_UNCONFIRMED = 65_536
MAX_UNCONFIRMED_BYTES = 64 * 1024 * 1024
MAX_ID = 255
DEFAULT_TIMEOUT = 300


class PublishOptions(TypedDict, total=False):
    key: str
    tag: str
    attrs: Mapping[str, Attribute]
    content_type: str
    json: bool
    """Marks a string or bytes body as already encoded JSON."""
    id: str | None
    """The queue stores a message with this ID only once within its deduplication window."""
    ttl: float | None
    """Seconds after which the message expires. It must exceed `delay`."""
    delay: float | None
    """Seconds before the message is delivered."""


def encode_publication(message: Publication) -> Content:
    flags, body = encode_body(message.body)
    meta = Meta(message.tag, message.key, message.attrs, message.content_type)
    meta.ttl_ms = _milliseconds("ttl", message.ttl, 0.001)
    meta.delay_ms = _milliseconds("delay", message.delay, 0)
    if 0 < meta.ttl_ms <= meta.delay_ms:
        raise TrunklineError._of_call("META_INVALID", "ttl must exceed delay, because both count from the publish")
    if message.id is not None:
        meta.id = check_text("id", message.id, "META_INVALID")
        if not 1 <= len(meta.id.encode("utf-16-le")) // 2 <= MAX_ID:
            raise TrunklineError._of_call("META_INVALID", f"id must have 1 to {MAX_ID} characters")
    flags |= (JSON if message.json else 0) | (TIMED if meta.ttl_ms or meta.delay_ms else 0) | (ID if meta.id else 0)
    return Content(flags, encode_meta(meta), body)


def check_messages(messages: object) -> None:
    """Rejects a single body that happens to be iterable."""
    is_body = isinstance(messages, str | bytes | bytearray | memoryview | Mapping)
    if is_body or field_names(type(messages)) is not None:
        raise TrunklineError._of_call("OPTION_INVALID", f"messages must be a list, not {type(messages).__name__}")


def _milliseconds(name: str, seconds: object, low: float) -> int:
    if seconds is None:
        return 0
    if isinstance(seconds, int | float) and not isinstance(seconds, bool) and low <= seconds < 2**53 / 1000:
        return round(seconds * 1000)
    raise TrunklineError._of_call(
        "META_INVALID", f"{name} must be a number of seconds of at least {low}, not {seconds!r}"
    )


class _Call:
    """The results of one `publish` or `publish_many`."""

    def __init__(self, count: int) -> None:
        self.results: list[int | TrunklineError | None] = [None] * count
        self.remaining = count
        self.done = asyncio.Event()


@dataclass(slots=True, eq=False)
class _Entry:
    call: _Call
    index: int
    content: Content
    number: int
    was_sent: bool = False

    @property
    def outcome(self) -> str:
        return "no confirmation arrived: the message may have been stored" if self.was_sent else _NOT_SENT


_NOT_SENT = "the message was not sent"


@dataclass(eq=False)
class _Backlog:
    code: int
    last_number: int = 0
    unconfirmed: dict[int, _Entry] = field(default_factory=dict)
    # Publish numbers that wait for credit in this session.
    unsent: deque[int] = field(default_factory=deque)


class Publisher:
    def __init__(self) -> None:
        self._session: Session | None = None
        self._backlogs: dict[int, _Backlog] = {}
        self._count = 0
        self._bytes = 0
        # Calls enter the backlog in order, also while they wait for capacity.
        self._admission = asyncio.Lock()
        self._freed = asyncio.Event()
        self._closed_by: TrunklineError | None = None

    async def publish(self, code: int, content: Content, timeout: float | None) -> int:
        (result,) = await self._publish(code, [content], timeout)
        if isinstance(result, TrunklineError):
            raise result
        return result

    async def publish_many(self, code: int, messages: Iterable[object], timeout: float | None) -> list[int]:
        check_messages(messages)
        contents = [
            encode_publication(each if isinstance(each, Publication) else Publication(each)) for each in messages
        ]
        results = await self._publish(code, contents, timeout)
        if failures := [each for each in results if isinstance(each, TrunklineError)]:
            text = f"{len(failures)} of {len(results)} messages were not confirmed: {failures[0].message}"
            error = PublishManyError._of_call(
                failures[0].code, text, retryable=all(each.retryable for each in failures)
            )
            error.results = results
            raise error
        return [each for each in results if isinstance(each, int)]

    async def _publish(self, code: int, contents: list[Content], timeout: float | None) -> list[int | TrunklineError]:
        code = check_integer("code", code, 1, MAX_U32)
        backlog = self._backlogs.setdefault(code, _Backlog(code))
        call = _Call(len(contents))
        entries: list[_Entry] = []
        try:
            async with asyncio.timeout(timeout):
                async with self._admission:
                    for index, content in enumerate(contents):
                        while self._count >= MAX_UNCONFIRMED or self._bytes >= MAX_UNCONFIRMED_BYTES:
                            self._freed.clear()
                            await self._freed.wait()
                        if self._closed_by is not None:
                            break
                        entries.append(self._add(backlog, call, index, content))
                while call.remaining > 0 and self._closed_by is None:
                    await call.done.wait()
        except TimeoutError:
            pass
        finally:
            if call.remaining > 0:
                self._abandon(backlog, entries)
        return [self._unconfirmed(_NOT_SENT) if each is None else each for each in call.results]

    def _unconfirmed(self, outcome: str) -> TrunklineError:
        if self._closed_by is None:
            return timed_out(outcome)
        return TrunklineError._of_call("DISCONNECTED", f"{outcome} ({self._closed_by})")

    def _abandon(self, backlog: _Backlog, entries: Iterable[_Entry]) -> None:
        """Stops sending messages whose call has timed out or was cancelled. Publish numbers may have holes (M-89)."""
        for entry in entries:
            self._settle(backlog, entry.number, self._unconfirmed(entry.outcome))
        if len(backlog.unsent) > 2 * len(backlog.unconfirmed):
            backlog.unsent = deque(number for number in backlog.unsent if number in backlog.unconfirmed)

    def _add(self, backlog: _Backlog, call: _Call, index: int, content: Content) -> _Entry:
        backlog.last_number += 1
        entry = backlog.unconfirmed[backlog.last_number] = _Entry(call, index, content, backlog.last_number)
        backlog.unsent.append(entry.number)
        self._count += 1
        self._bytes += size_of(content)
        self._send(backlog)
        return entry

    def _settle(self, backlog: _Backlog, number: int, result: int | TrunklineError) -> None:
        if (entry := backlog.unconfirmed.pop(number, None)) is None:
            return
        self._count -= 1
        self._bytes -= size_of(entry.content)
        self._freed.set()
        entry.call.results[entry.index] = result
        entry.call.remaining -= 1
        if entry.call.remaining == 0 or self._closed_by is not None:
            entry.call.done.set()

    def _send(self, backlog: _Backlog) -> None:
        session = self._session
        while session is not None and session.credit > 0 and backlog.unsent:
            if (entry := backlog.unconfirmed.get(backlog.unsent.popleft())) is None:
                continue
            try:
                session.check_size(size_of(entry.content))
            except TrunklineError as error:
                self._settle(backlog, entry.number, error)
                continue
            entry.was_sent = True
            session.send_data(encode_message(Type.PUBLISH, Route(backlog.code, 0, entry.number), entry.content))

    def on_open(self, session: Session) -> None:
        self._session = session
        for backlog in self._backlogs.values():
            backlog.unsent = deque(backlog.unconfirmed)
        self.on_credit()

    def on_lost(self) -> None:
        self._session = None

    def on_credit(self) -> None:
        for backlog in [each for each in self._backlogs.values() if each.unsent]:
            if self._session is None or self._session.credit <= 0:
                return
            self._send(backlog)
            # The queue moves to the end of the order, so that a busy queue cannot starve the others.
            self._backlogs[backlog.code] = self._backlogs.pop(backlog.code)

    def on_again(self, route: Route) -> None:
        """Resends a queue's unconfirmed messages after the node that stores the queue was lost (M-137)."""
        if self._session is not None:
            self._session.send(Type.AGAIN, None, Route(route.code, route.line))
        if (backlog := self._backlogs.get(route.code)) is not None:
            backlog.unsent = deque(backlog.unconfirmed)
            self._send(backlog)

    def on_published(self, code: int, published: payloads.Published) -> None:
        if (backlog := self._backlogs.get(code)) is None:
            return
        stored = published.stored
        for first, count, sequence in zip(stored[::3], stored[1::3], stored[2::3], strict=False):
            for number in range(first, min(first + count, backlog.last_number + 1)):
                self._settle(backlog, number, sequence + number - first)
        for each in published.refused:
            for number in range(each.first, min(each.first + each.count, backlog.last_number + 1)):
                self._settle(
                    backlog, number, TrunklineError._of_call(each.code, each.message, retryable=each.retryable)
                )

    def close(self, reason: TrunklineError) -> None:
        self._closed_by = reason
        self._session = None
        for backlog in self._backlogs.values():
            self._abandon(backlog, list(backlog.unconfirmed.values()))
