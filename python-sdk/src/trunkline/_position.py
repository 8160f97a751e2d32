"""The position from which a subscription resumes in a new session (PROTOCOL.md §7.5 and §18.4)."""

from . import _payloads as payloads
from ._messages import Gap, Message

# Most sequence numbers that are remembered to detect duplicates among out-of-order responses.
MAX_AHEAD = 10_000


class Position:
    def __init__(self, start: payloads.Start) -> None:
        self.epoch = b""
        # Every response up to this sequence number has been received or reported as lost.
        self.sequence = 0
        # The line's response count when the previous session was lost.
        self.count = 0
        # Whether responses were lost during a reconnect and the application has not been told yet.
        self.is_gap_due = False
        self._start = start
        self._is_known = False
        # An application that has supplied a position may hold the responses of an earlier subscription.
        self._is_empty = start.from_ != payloads.AFTER
        # Responses up to this sequence number precede the subscription, so they are never reported as lost.
        self._since = 0
        # Responses received beyond `sequence`, on a line that delivers out of order.
        self._ahead: set[int] = set()
        self._is_late = False
        # How far a snapshot may advance `sequence` while delayed responses are expected (M-115).
        self._snapshot_limit = 0
        self._is_resuming = False
        self._is_node_behind = False

    def next_start(self) -> payloads.Start:
        """Returns the start of the next REQUEST."""
        is_live = self._start.from_ == payloads.LIVE
        self._is_resuming = self._is_known or self._start.from_ == payloads.AFTER
        if not self._is_known:
            return self._start
        from_ = payloads.LIVE if is_live else payloads.AFTER
        return payloads.Start(from_, self.sequence, self.epoch, self.count, empty=self._is_empty)

    def begin(self, accepted: payloads.Accepted, joined: int) -> tuple[int, bool]:
        """Applies ACCEPTED. Returns the sequence that live responses follow, and whether the history was replaced."""
        # Without an epoch, nothing shows that the numbering continues, and a kept position would hide a new run.
        is_new_epoch = self._is_known and (not accepted.epoch or accepted.epoch != self.epoch)
        was_empty = self._is_known and self.sequence == 0 and not self._ahead and joined == 0
        is_start_valid = True
        if is_new_epoch or not self._is_known:
            self._ahead.clear()
            is_start_valid = not is_new_epoch and self._has_start(accepted.epoch, joined)
            resumes = self._start.from_ == payloads.AFTER and is_start_valid
            self.sequence = self._start.sequence if resumes else 0
            self._since = self._start.sequence if resumes else joined
        # After a failover, the new node may lag and send responses that were already received (M-134).
        self._is_node_behind = self._is_resuming and self.sequence > joined
        if self._is_node_behind:
            joined = self.sequence
        if not accepted.snapshot:
            self.sequence = joined
        self.epoch = accepted.epoch
        self._is_known = True
        self._is_late = accepted.late
        self._snapshot_limit = accepted.position
        # The dispatcher takes a position without an epoch for one of its own, so its `resumed` proves nothing.
        is_continued = accepted.resumed and (is_start_valid or bool(self._start.epoch))
        self.is_gap_due = not was_empty and (is_new_epoch or (self._is_resuming and not is_continued))
        return joined, not is_start_valid

    def _has_start(self, epoch: bytes, joined: int) -> bool:
        """A start position without an epoch that the stream has not reached may be that of an earlier run."""
        return self._start.epoch == epoch if self._start.epoch else self._start.sequence <= joined

    @property
    def _expects_delayed(self) -> bool:
        """Whether responses that were delayed in the previous session may still arrive (M-115)."""
        return self._is_late and self._is_resuming

    def _floor(self, joined: int) -> int:
        return 0 if self._expects_delayed and not self._is_node_behind else joined

    def take_live(self, messages: list[Message], joined: int) -> list[Message]:
        """Returns the live responses that are new for this subscription."""
        self._is_empty = False
        floor = self._floor(joined)
        if self._is_late:
            return [each for each in messages if each.sequence > floor and self._take_ahead(each.sequence)]
        if messages[0].sequence <= floor:
            messages = [each for each in messages if each.sequence > floor]
        if messages:
            self.move_to(messages[-1].sequence)
        return messages

    def take_snapshot(self, messages: list[Message]) -> list[Message]:
        self._is_empty = False
        self._since = min(self._since, messages[0].sequence)
        if self._expects_delayed:
            new = [each for each in messages if self._take_ahead(each.sequence)]
            self.sequence = max(self.sequence, min(messages[-1].sequence, self._snapshot_limit))
            return new
        self.move_to(messages[-1].sequence)
        return messages

    def end_snapshot(self, joined: int) -> None:
        if not self._expects_delayed:
            self.move_to(joined)

    def _take_ahead(self, sequence: int) -> bool:
        if sequence in self._ahead:
            return False
        if len(self._ahead) < MAX_AHEAD:
            self._ahead.add(sequence)
        return True

    def move_to(self, sequence: int) -> None:
        if sequence >= self.sequence:
            self.sequence = sequence
            if self._ahead:
                self._ahead = {each for each in self._ahead if each > sequence}

    def own_part(self, gap: payloads.Gap, joined: int) -> Gap | None:
        """Returns the part of a gap that this subscription missed. The rest concerns others on the same line."""
        whole = Gap(gap.count, gap.first, gap.last, gap.reason)
        if gap.last == 0:
            return whole
        if gap.reason == "history":
            return self._missed_history(gap)
        first = max(gap.first, self.sequence + 1)
        if gap.reason == "source":
            self._pass_gap(gap)
        if self._is_late:
            return whole if gap.last > self._floor(joined) else None
        return Gap(min(gap.count, gap.last - first + 1), first, gap.last, gap.reason) if first <= gap.last else None

    def _pass_gap(self, gap: payloads.Gap) -> None:
        """Keeps a gap from being reported again after a reconnect. A snapshot may follow, and repeat `_ahead`."""
        self.sequence = max(self.sequence, gap.last)

    def _missed_history(self, gap: payloads.Gap) -> Gap | None:
        first = max(gap.first, self._since + 1)
        received = sum(first <= each <= gap.last for each in self._ahead)
        self._pass_gap(gap)
        if received > gap.last - first:
            return None
        if first == gap.first:
            return Gap(gap.count, first, gap.last, gap.reason)
        # The count for a part of the range is known only if the whole range was lost.
        is_whole_range = gap.count == gap.last - gap.first + 1
        return Gap(gap.last - first + 1 if is_whole_range else 0, first, gap.last, gap.reason)
