"""Returns credit as the application takes messages, and throttles requests that fall behind (PROTOCOL.md §6, §20)."""

from dataclasses import dataclass

from . import _payloads as payloads
from ._session import Session
from ._wire import Route, Type

# The backlogs of throttled requests count as consumed up to this many receive windows (M-124).
# @limit Unread messages of subscriptions and consumers | A quarter of the receive window, and {count} receive windows
# for paused ones | The largest backlogs are paused, and then the others get a smaller window.
MAX_LENT_WINDOWS = 16


@dataclass(slots=True, eq=False)
class Backlog:
    """Accounts for the buffered messages of one request."""

    code: int
    request: int = 0
    size: int = 0
    is_throttled: bool = False
    is_forgotten: bool = False


class FlowControl:
    def __init__(self) -> None:
        self.session: Session | None = None
        self._total_size = 0
        # The bytes of each backlog whose credit has not been returned, and their sum.
        self._withheld: dict[Backlog, int] = {}
        self._total_withheld = 0

    def hold(self, backlog: Backlog, size: int) -> None:
        """Records that a request has buffered messages."""
        backlog.size += size
        self._total_size += size
        if backlog.is_throttled or self.session is None:
            return
        self._withhold(backlog, self._withheld.get(backlog, 0) + size)
        window = self.session.hello.credit
        # Queues deliver only while half of the window is free (M-98), so the threshold is well below that.
        if self._total_withheld > window // 4:
            for largest in sorted(self._withheld, key=self._withheld.__getitem__, reverse=True):
                if self._total_withheld > window // 8:
                    self._throttle(largest)

    def release(self, backlog: Backlog, size: int) -> None:
        """Records that messages have left a request's buffer."""
        if backlog.is_forgotten:
            return
        backlog.size -= size
        self._total_size -= size
        self._withhold(backlog, min(backlog.size, self._withheld.get(backlog, 0)))
        if backlog.is_throttled and self.session is not None and backlog.size <= self.session.hello.credit // 16:
            backlog.is_throttled = False
            self.session.send(Type.FLOW, payloads.Flow(backlog.request, open=True), Route(backlog.code))
        self.grant()

    def forget(self, backlog: Backlog) -> None:
        """Returns the credit of an ended request, because the application may never read its remaining messages."""
        backlog.is_throttled = False
        if backlog.size > 0:
            self.release(backlog, backlog.size)
        backlog.is_forgotten = True

    def stop(self, backlog: Backlog) -> None:
        """Asks the dispatcher to send nothing more for a request. The request must not buffer further messages."""
        backlog.is_throttled = False
        if self.session is not None:
            self.session.send(Type.FLOW, payloads.Flow(backlog.request), Route(backlog.code))

    def grant(self) -> None:
        if (session := self.session) is not None:
            lent = self._total_size - self._total_withheld
            excess = max(0, lent - MAX_LENT_WINDOWS * session.hello.credit)
            session.grant(session.arrived - self._total_withheld - excess)

    def on_detached(self, backlog: Backlog) -> None:
        """Handles the loss of a request's line. The throttle and the withheld credit end with the line."""
        backlog.is_throttled = False
        self._withhold(backlog, 0)

    def on_requested(self, backlog: Backlog) -> None:
        """Keeps a backlog from growing by a window with every reconnect.

        A smaller backlog waits for ACCEPTED, because throttling a pending request also throttles identical ones.
        """
        if self.session is not None and backlog.size > 2 * self.session.hello.credit:
            self._throttle(backlog)

    def on_accepted(self, backlog: Backlog) -> None:
        if self.session is not None and backlog.size > self.session.hello.credit // 4:
            self._throttle(backlog)

    def _throttle(self, backlog: Backlog) -> None:
        if self.session is not None:
            backlog.is_throttled = True
            self.session.send(Type.FLOW, payloads.Flow(backlog.request, held=backlog.size), Route(backlog.code))
            self._withhold(backlog, 0)

    def _withhold(self, backlog: Backlog, size: int) -> None:
        self._total_withheld += size - self._withheld.pop(backlog, 0)
        if size > 0:
            self._withheld[backlog] = size
