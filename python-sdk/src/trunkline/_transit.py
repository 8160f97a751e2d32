"""Measures how long the dispatcher's timestamps take to arrive, compared with the quickest one (PROTOCOL.md §36)."""

# Responses are late once they have waited for this many seconds, and until they wait less than `CAUGHT_UP`.
BEHIND = 5
CAUGHT_UP = 2
# A response that may be skipped follows a timestamp within this many seconds.
STAMP_INTERVAL = 1
# The fraction by which the dispatcher's clock may run slower than the client's.
DRIFT = 0.01


class Transit:
    def __init__(self) -> None:
        self.is_late = False
        self._delay = 0.0
        self._sent_at: int | None = None
        self._arrived_at = 0.0
        # When the client's own MARK was sent, while it is unanswered.
        self._probed_at: float | None = None

    def arrived(self, sent_at: int, now: float) -> None:
        """Records the dispatcher's time, in milliseconds modulo 2^32. It may be slightly before the previous one."""
        if self._sent_at is not None:
            between = ((sent_at - self._sent_at + 2**31) % 2**32 - 2**31) / 1000
            # The allowance for drift would in time excuse a lasting delay.
            expected = between if self.is_late else between * (1 + DRIFT)
            self._delay = max(0, self._delay + now - self._arrived_at - expected)
        self._sent_at, self._arrived_at = sent_at, now
        self.is_late = self._delay > (CAUGHT_UP if self.is_late else BEHIND)

    def sent_at(self, now: float) -> float:
        """Returns the latest time at which responses that may be skipped can have been sent, if they arrive now."""
        return now if self._sent_at is None else min(now, self._arrived_at - self._delay + STAMP_INTERVAL)

    def start_probe(self, now: float) -> bool:
        """Returns whether to send a MARK. A clock that has stopped looks like a delay, except in a round trip."""
        if not self.is_late or self._probed_at is not None:
            return False
        self._probed_at = now
        return True

    def end_probe(self, now: float) -> None:
        if self._probed_at is not None and now - self._probed_at < CAUGHT_UP:
            self._delay = 0
            self.is_late = False
        self._probed_at = None
