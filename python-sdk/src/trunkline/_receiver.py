"""Turns the messages of a live service into the events of one request (PROTOCOL.md §7.2, §7.3 and §7.5)."""

from abc import abstractmethod

from . import _payloads as payloads
from ._content import FINAL, SNAPSHOT, SNAPSHOT_END
from ._errors import TrunklineError
from ._messages import Gap, Message, SnapshotEnd, State
from ._position import Position
from ._requests import Reader
from ._session import decode
from ._wire import Frame, Route, Run, Type

HISTORY_LOST = Gap(reason="history lost")


class Receiver(Reader):
    """The protocol state that subscriptions and calls share."""

    position: Position
    _snapshot_count = 0

    @abstractmethod
    def _emit(self, event: Gap | SnapshotEnd) -> None: ...

    @abstractmethod
    def _set_status(self, state: State, reason: str) -> None: ...

    @abstractmethod
    def _deliver(self, messages: list[Message], run: Run) -> None: ...

    @abstractmethod
    def _complete(self) -> None: ...

    def _on_restart(self) -> None:
        """Called when the provider's handler starts over."""

    def _report_due_gap(self) -> None:
        if self.position.is_gap_due:
            self.position.is_gap_due = False
            self._emit(HISTORY_LOST)

    def _begin(self, route: Route, accepted: payloads.Accepted) -> bool:
        """Applies ACCEPTED. Returns whether the history was replaced, so that a gap is due at once.

        In the other cases, the dispatcher follows with a GAP that has the number of lost responses (M-116).
        """
        self.joined, is_history_replaced = self.position.begin(accepted, route.sequence)
        self._snapshot_count = 0
        self._set_status("stale" if accepted.status == "stale" else "live", accepted.reason)
        return is_history_replaced

    def on_run(self, run: Run) -> None:
        if not run.flags & (SNAPSHOT | SNAPSHOT_END):
            self._deliver(self.position.take_live(run.messages, self.joined), run)
        elif self.line is not None and self.line.joining is self:
            if run.flags & SNAPSHOT_END:
                self.line.joining = None
                self.position.end_snapshot(self.joined)
                self._emit(SnapshotEnd(self._snapshot_count, self.joined))
            else:
                messages = self.position.take_snapshot(run.messages)
                self._snapshot_count += len(messages)
                self._deliver(messages, run)
        if run.flags & FINAL:
            self._complete()

    def on_frame(self, frame: Frame) -> None:
        if frame.type == Type.STATUS and (status := decode(payloads.Status, frame)):
            if status.restart:
                self._on_restart()
            self._set_status("stale" if status.state == "stale" else "live", status.reason)
        elif frame.type == Type.GAP and (gap := decode(payloads.Gap, frame)):
            self._on_gap(gap)
        elif frame.type == Type.POSITION and self.line is not None and self.line.joining is not self:
            self.position.move_to(frame.route.sequence)
        elif frame.type == Type.END and (end := decode(payloads.End, frame)):
            self._on_end(end)

    def _on_end(self, end: payloads.End) -> None:
        self._report_due_gap()
        if end.code in ("", "COMPLETED") or (end.code == "EXITED" and end.exit == 0):
            self._complete()
        else:
            self.finish(TrunklineError._of_call(end.code, end.message, retryable=end.retryable, exit=end.exit))

    def _on_gap(self, gap: payloads.Gap) -> None:
        if gap.request not in (0, self.id):
            return
        if gap.reason == "history":
            self.position.is_gap_due = False
        self._report_due_gap()
        if own := self.position.own_part(gap, self.joined):
            self._emit(own)

    def on_waiting(self, reason: str) -> None:
        super().on_waiting(reason)
        self._set_status("waiting", reason)

    def on_lost(self, reason: str) -> None:
        if self.line is not None:
            self.position.count = self.line.count
        self._report_due_gap()
        self._set_status("disconnected", reason)
