"""Lets a reader that is 5 seconds late skip to the newest message per key (PROTOCOL.md §49)."""

import asyncio
import contextlib
import itertools
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from time import monotonic

from ._errors import TrunklineError
from ._messages import Event, Gap, Message, Status
from ._transit import BEHIND, CAUGHT_UP

# The reason of a gap whose messages were replaced by newer ones, so that the state is still complete.
SKIPPED = "skipped"
LATE = Status("stale", "the client is more than 5 seconds behind the stream")
# Size of the messages that move to the application at a time, and the seconds by which their ages may differ.
HANDOVER_BYTES = 64 * 1024
HANDOVER_SPAN = 0.25
# Late responses are collected until they pause for this many seconds, and at most `GATHER_PAUSES` times that long.
GATHER_PAUSE = 0.05
GATHER_PAUSES = 20


@dataclass(slots=True)
class Chunk:
    """Buffered messages that have arrived together, or one other event."""

    events: Sequence[Event]
    # The credit that the messages hold, in bytes.
    size: int = 0
    # The time at which the messages were current, if they may be skipped.
    since: float | None = None
    # Whether the messages have remained after a skip. They are all delivered before the next one, because the keys at
    # the end of a large table would otherwise never be reached.
    is_in_round: bool = False

    @property
    def has_messages(self) -> bool:
        return isinstance(self.events[0], Message)

    def age(self, now: float) -> float:
        return 0 if self.since is None else now - self.since


class Skipper:
    """Moves the events of a subscription from its buffer to `ready`, from which another thread may take them."""

    def __init__(self, buffer: deque[Chunk], ready: deque[Event]) -> None:
        self.is_enabled = False
        self.is_quiet = False
        # Whether the application receives late messages that cannot be skipped.
        self.is_late = False
        self._buffer = buffer
        self._ready = ready
        # The last status that has left the buffer.
        self._due = Status("waiting")
        self.has_late_arrivals = False
        self._is_gathering = False
        # The last chunk in `ready`, if the application may be slow to take it.
        self._handed: Chunk | None = None
        self._timer: asyncio.TimerHandle | None = None

    def arrived(self, chunk: Chunk, now: float) -> None:
        """Called before a chunk is buffered. A reader that has messages to take is not held up."""
        if chunk.age(now) > BEHIND and (self._is_gathering or not any(each.has_messages for each in self._buffer)):
            self.has_late_arrivals = True

    async def gather(self) -> None:
        """Waits for the newer responses that follow those which have arrived late."""
        self._is_gathering = True
        try:
            for _ in range(GATHER_PAUSES):
                self.has_late_arrivals = False
                await asyncio.sleep(GATHER_PAUSE)
                if not self.has_late_arrivals:
                    return
        finally:
            self._is_gathering = self.has_late_arrivals = False

    def hand_over(self, is_throttled: bool) -> int:
        """Moves the next events to the empty `ready`. Returns the size of the messages that have left the buffer."""
        self._handed = None
        if not self.is_enabled:
            self.set_late(False)
            return self._hand_over_all()
        released = self._review(is_throttled) if self._buffer[0].has_messages else 0
        if self._ready:
            return released
        if self._buffer[0].has_messages:
            return released + self._hand_over_messages()
        event = self._buffer.popleft().events[0]
        was_late = self.is_late and (self._due.state == "live" or self._due is LATE)
        self._note(event)
        if not (self.is_late and isinstance(event, Status) and (event.state == "live" or event is LATE)):
            self._ready.append(event)
        elif not was_late:
            self._ready.append(LATE)
        return released

    def _note(self, event: Event) -> None:
        if isinstance(event, Status):
            self._due = event

    def _hand_over_all(self) -> int:
        total = 0
        while self._buffer and total < HANDOVER_BYTES:
            chunk = self._buffer.popleft()
            self._note(chunk.events[0])
            self._ready.extend(chunk.events)
            total += chunk.size
        return total

    def _hand_over_messages(self) -> int:
        buffer = self._buffer
        first = last = buffer.popleft()
        self._ready.extend(first.events)
        total = first.size
        while buffer and total < HANDOVER_BYTES and _are_alike(first, buffer[0]):
            last = buffer.popleft()
            self._ready.extend(last.events)
            total += last.size
        if last.since is not None and len(self._ready) > 1 and (left := BEHIND - last.age(monotonic())) >= 0:
            self._handed = last
            self._take_back_in(left)
        return total

    def _take_back_in(self, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        if self._timer is None or self._timer.when() > loop.time() + seconds:
            self.stop()
            self._timer = loop.call_later(seconds, self._take_back)

    def _take_back(self) -> None:
        """Returns the messages that have become late to the buffer, so that reading one needs no check of the clock."""
        self._timer = None
        handed = self._handed
        if handed is None or not self._ready:
            return
        if (left := BEHIND - handed.age(monotonic())) >= 0:
            self._take_back_in(left + 0.001)
            return
        self._handed = None
        unread: deque[Event] = deque()
        with contextlib.suppress(IndexError):
            while True:
                unread.appendleft(self._ready.pop())
        if unread:
            self._buffer.appendleft(Chunk(list(unread), 0, handed.since, handed.is_in_round))

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _review(self, is_throttled: bool) -> int:
        now = monotonic()
        first = self._buffer[0]
        skipped = released = 0
        if first.age(now) > BEHIND and not first.is_in_round and not _is_snapshot(first):
            skipped, released = self._skip()
            first = next(chunk for chunk in self._buffer if chunk.has_messages)
        if first.age(now) < CAUGHT_UP:
            self.set_late(False)
        # The last message is the newest, however old it is.
        elif first.age(now) > BEHIND and (is_throttled or self._has_several()):
            self.set_late(True)
        if skipped and not self.is_quiet:
            self._ready.append(Gap(skipped, reason=SKIPPED))
        return released

    def _has_several(self) -> bool:
        messages = (event for chunk in self._buffer if chunk.has_messages for event in chunk.events)
        return len(list(itertools.islice(messages, 2))) == 2

    def set_late(self, is_late: bool) -> None:
        if is_late != self.is_late and self._due.state == "live":
            self._handed = None
            self._ready.append(LATE if is_late else Status("live"))
        self.is_late = is_late

    def _skip(self) -> tuple[int, int]:
        """Removes the messages that a later one of their key replaces. Returns their number and about their size."""
        keys: set[str] = set()
        kept: list[Chunk] = []
        skipped = released = 0
        has_barrier = False
        for chunk in reversed(self._buffer):
            if not chunk.has_messages:
                # The last status speaks for the messages before it, so later ones do not replace them.
                if not has_barrier and isinstance(chunk.events[0], Status):
                    has_barrier = True
                    keys.clear()
                kept.append(chunk)
                continue
            newest = [each for each in reversed(chunk.events) if _is_newest(each, keys) or chunk.since is None][::-1]
            size = chunk.size * len(newest) // len(chunk.events)
            skipped += len(chunk.events) - len(newest)
            released += chunk.size - size
            if newest:
                kept.append(Chunk(newest, size, chunk.since, is_in_round=True))
        self._buffer.clear()
        self._buffer.extendleft(kept)
        return skipped, released


def _is_snapshot(chunk: Chunk) -> bool:
    return isinstance(first := chunk.events[0], Message) and first.snapshot


def _are_alike(first: Chunk, other: Chunk) -> bool:
    if first.since is None or other.since is None or first.is_in_round != other.is_in_round:
        return False
    return abs(other.since - first.since) <= HANDOVER_SPAN


def _is_newest(event: Event, keys: set[str]) -> bool:
    """Adds a message's key to those of the later messages, and returns whether the message is still needed."""
    if not isinstance(event, Message):
        return True
    try:
        key = event.key
    except TrunklineError:
        return True
    is_new = key not in keys
    keys.add(key)
    return is_new or event.snapshot
