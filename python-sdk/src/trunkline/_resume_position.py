"""The progress of a consumer without a group, which the dispatcher does not store (PROTOCOL.md M-94 and M-99)."""

import copy
from collections.abc import Container, Iterable

from ._errors import TrunklineError
from ._messages import Gap, Message

# Maximum number of unfinished messages among which a consumer without a group tracks scheduled ones singly.
MAX_TRACKED = 100_000
MAX_SEQUENCE = 2**53


def _is_scheduled(message: Message) -> bool:
    try:
        return message._decoded_meta().delay_ms > 0
    except TrunklineError:
        return False


class ResumePosition:
    """After a reconnect, a private group restarts at its oldest unfinished message, so later ones can be duplicates."""

    def __init__(self, epoch: bytes, highest: int) -> None:
        self.epoch = epoch
        # The position in the last request.
        self.requested = 0
        self._highest = highest
        # The unacknowledged messages, and the scheduled ones that the consumer has passed.
        self._unfinished: set[int] = set()
        # The first scheduled message that did not fit into that set.
        self._untracked_from = MAX_SEQUENCE
        # Up to this sequence number, the set had all outstanding scheduled messages at the last reconnect.
        self._tracked_up_to = 0
        self._highest_at_start = 0
        self._unfinished_at_start: frozenset[int] = frozenset()

    @property
    def _last_tracked(self) -> int:
        return min(self._highest, self._untracked_from - 1)

    def request(self) -> int:
        """Returns the sequence number after which the next session resumes."""
        self._tracked_up_to = self._last_tracked
        self.requested = min(self._last_tracked, min(self._unfinished, default=MAX_SEQUENCE) - 1)
        return self.requested

    def begin_session(self) -> None:
        self._highest_at_start, self._unfinished_at_start = self._highest, frozenset(self._unfinished)

    def without(self, sequences: Iterable[int]) -> "ResumePosition":
        """Returns a copy in which these messages are finished."""
        other = copy.copy(self)
        other._unfinished = self._unfinished.difference(sequences)
        return other

    def receive(self, message: Message) -> bool:
        """Notes a delivery, and returns `False` for a duplicate.

        A scheduled message arrives after later ones, so it is a duplicate only if all outstanding ones are known.
        """
        sequence = message.sequence
        is_passed = sequence <= self._highest and sequence not in self._unfinished
        if is_passed and (sequence <= self._tracked_up_to or not _is_scheduled(message)):
            return False
        self._highest = max(self._highest, sequence)
        self._unfinished.add(sequence)
        return True

    def acknowledged(self, sequence: int) -> None:
        self._unfinished.discard(sequence)

    def reopen(self, ranges: list[tuple[int, int]], window: int, unacknowledged: Container[int]) -> None:
        """Awaits messages again that the dispatcher took back before their acknowledgement arrived.

        Those that were finished in an earlier session remain duplicates. The `unacknowledged` ones are left as they
        are, because a GAP may already have covered them.
        """
        for first, last in ranges:
            for sequence in range(first, min(last, self._highest, first + window) + 1):
                is_duplicate = sequence <= self._highest_at_start and sequence not in self._unfinished_at_start
                if not is_duplicate and sequence not in unacknowledged:
                    self._unfinished.add(sequence)

    def apply_gap(self, gap: Gap) -> Gap | None:
        """Applies a GAP, and returns what remains of it for the application."""
        if gap.reason == "deleted":
            return self._deleted(gap.first, gap.last)
        if gap.count == 0 and gap.reason == "scheduled":
            self._track(gap.first, gap.last)
        else:
            self._forget(gap.first, gap.last)
        return gap

    def _track(self, first: int, last: int) -> None:
        """Keeps the position before messages that later ones are about to overtake, unless they are finished."""
        first = max(first, self._tracked_up_to + 1)
        end = min(last + 1, first + max(0, MAX_TRACKED - len(self._unfinished)))
        self._unfinished.update(range(first, end))
        if end <= last:
            self._untracked_from = min(self._untracked_from, end)

    def _forget(self, first: int, last: int) -> None:
        if first == last:
            self._unfinished.discard(first)
        else:
            self._unfinished = {each for each in self._unfinished if not first <= each <= last}
        if first <= self._untracked_from <= last:
            self._untracked_from = last + 1

    def _deleted(self, first: int, last: int) -> Gap | None:
        """Returns the messages after the resume position that are gone, except those that the consumer has finished."""
        gone, unfinished = range(first, last + 1), self._unfinished
        known = min(last, self._last_tracked)
        awaited = {each for each in min(gone, unfinished, key=len) if each in gone and each in unfinished}
        unfinished -= awaited
        unseen = range(max(first, known + 1), last + 1)
        count = len(unseen) + sum(each <= known for each in awaited)
        return Gap(count, min({unseen.start, *awaited}), last, "retention") if count else None
