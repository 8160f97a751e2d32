"""Delays a request's new handler until the old one has finished, and reports the handlers that outlast that wait."""

import asyncio
import logging
import math
from time import monotonic
from typing import TYPE_CHECKING

from . import _cancellation
from ._errors import log
from ._messages import Request

if TYPE_CHECKING:
    from ._upstream import Upstream

# Seconds for which `close` waits for a handler whose cleanup has not started.
# @limit Wait for handlers in `close` | {seconds} | `close` returns.
CLOSE_TIMEOUT = 4
# A shorter wait, in seconds, is part of a normal start and does not make the stream stale.
STALE_AFTER = 0.25
# Least seconds between two equal log lines about one registered handler.
LOG_INTERVAL = 60
REMEDY = (
    "stop on the cancellation signal, which is trunkline.cancellation() in a thread and CancelledError in a task, "
    "or raise the option cleanup_timeout"
)
TEXTS = {
    logging.WARNING: "a handler has not stopped yet, although its stream has ended; the request's next handler no "
    "longer waits for it, so a late cleanup can undo that one's setup",
    logging.ERROR: "a handler has stopped only after the request's next handler had started, so its cleanup may have "
    "silenced the stream",
}


class _Stopping:
    """A handler that still runs after the end of its stream."""

    def __init__(self, upstream: "Upstream", timeout: float) -> None:
        loop = asyncio.get_running_loop()
        self.upstream = upstream
        # Resolves when the request's next handler may start.
        self.released: asyncio.Future[None] = loop.create_future()
        self.successors: list[Upstream] = []
        self._since = monotonic()
        is_timed = timeout < math.inf and not upstream.is_detached
        self._timer = loop.call_later(timeout, self._on_overdue) if is_timed else None

    def _on_overdue(self) -> None:
        self.released.set_result(None)
        self._report(logging.WARNING)

    def on_finished(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if not self.released.done():
            self.released.set_result(None)
        elif not all(each.is_over for each in self.successors):
            self._report(logging.ERROR)

    def _report(self, level: int) -> None:
        logged_at = self.upstream.handler.logged_at
        if monotonic() - logged_at.get(level, -math.inf) >= LOG_INTERVAL:
            logged_at[level] = monotonic()
            log.log(level, "service %d: %s: %s", self.upstream.route.code, TEXTS[level], REMEDY)

    async def closing(self, cleanup_timeout: float) -> None:
        upstream = self.upstream
        began = monotonic()
        # A blocking generator that wakes up would first start its next step, so its time counts from the stream's end.
        spent = began - self._since if upstream.is_blocking_generator else 0
        await asyncio.wait([upstream.finished], timeout=CLOSE_TIMEOUT - spent)
        if upstream.is_cleaning:
            await asyncio.wait([upstream.finished], timeout=began + cleanup_timeout - monotonic())


class Cleanups:
    def __init__(self, timeout: float, *, reports_stale: bool) -> None:
        self._timeout = timeout
        self._stale_after = STALE_AFTER if reports_stale else None
        self._stopping: dict[Request, set[_Stopping]] = {}

    @property
    def has_stopping(self) -> bool:
        return bool(self._stopping)

    def on_stopping(self, upstream: "Upstream") -> None:
        def forget(_: object) -> None:
            same.remove(stopping)
            if not same:
                del self._stopping[upstream.request]
            stopping.on_finished()

        stopping = _Stopping(upstream, self._timeout)
        same = self._stopping.setdefault(upstream.request, set())
        same.add(stopping)
        upstream.finished.add_done_callback(forget)

    async def wait_for_previous(self, upstream: "Upstream") -> None:
        """Keeps the cleanup of an old handler from undoing what the new one sets up. Detached calls may hang."""
        previous = [each for each in self._stopping.get(upstream.request, ()) if not each.upstream.is_detached]
        if awaited := [each.released for each in previous if not each.released.done()]:
            _, pending = await asyncio.wait(awaited, timeout=self._stale_after)
            if pending:
                upstream.report_waiting()
                await asyncio.wait(pending)
        for each in previous:
            each.successors = [*(other for other in each.successors if not other.is_over), upstream]

    def is_delayed(self, request: Request) -> bool:
        return any(not (each.upstream.is_detached or each.released.done()) for each in self._stopping.get(request, ()))

    def closing(self, cleanup_timeout: float) -> list[asyncio.Future[None]]:
        """Returns what `close` waits for. A handler that closes the client cannot wait for itself."""
        caller = _cancellation.current.get()
        others = [each for same in self._stopping.values() for each in same if each.upstream.cancellation is not caller]
        return [asyncio.create_task(each.closing(cleanup_timeout)) for each in others]
