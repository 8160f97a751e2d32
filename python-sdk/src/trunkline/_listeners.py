"""Calls the application's event listeners, one at a time and in the order of the events."""

import asyncio
import contextlib
import contextvars
import functools
from collections import deque
from collections.abc import Callable

from . import _cancellation
from ._errors import is_async, log
from ._failures import is_own_failure
from ._threads import Worker, call_anywhere

# @limit Events that wait for a listener | {count} per client | The oldest is dropped and logged.
MAX_PENDING_EVENTS = 1024

_in_listener = contextvars.ContextVar("trunkline.listener", default=False)


class Listeners:
    def __init__(self, *, in_threads: bool) -> None:
        self._in_threads = in_threads
        self._pending: deque[tuple[Callable[..., object], tuple[object, ...]]] = deque()
        self._task: asyncio.Task[None] | None = None

    def call(self, listener: Callable[..., object] | None, *args: object) -> None:
        if listener is None:
            return
        if len(self._pending) >= MAX_PENDING_EVENTS:
            log.warning("a listener is too slow, and misses the event %r", self._pending.popleft()[1])
        self._pending.append((listener, args))
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run(), name="trunkline-listeners")

    def running(self) -> list[asyncio.Future[None]]:
        """Returns what `close` waits for. A listener that closes the client cannot wait for itself."""
        return [] if self._task is None or _in_listener.get() else [self._task]

    async def _run(self) -> None:
        _in_listener.set(True)
        _cancellation.current.set(None)
        with contextlib.closing(Worker()) as worker:
            while self._pending:
                listener, args = self._pending.popleft()
                in_thread = self._in_threads and not is_async(listener)
                try:
                    await call_anywhere(functools.partial(listener, *args), worker if in_thread else None)
                except BaseException as error:
                    if not is_own_failure(error):
                        raise
                    log.exception("a listener failed")
