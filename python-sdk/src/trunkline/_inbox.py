"""Passes functions from other threads to an event loop, in order."""

import asyncio
import contextlib
import contextvars
import threading
from collections import deque
from collections.abc import Callable
from time import monotonic

from ._deliveries import BURST_GAP
from ._requests import LONGEST_TURN
from ._threads import post

_IF_LOCKED = contextlib.suppress(RuntimeError)


class Inbox:
    """A function returns `True` if its thread is likely to add another at once.

    The loop then waits for that one directly, for up to a turn. This halves the cost of a short job, because it needs
    no wakeup through a socket, and the input of many jobs is read together.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._pending: deque[tuple[contextvars.Context, Callable[[], object]]] = deque()
        self._is_running = False
        # Is released for each function that arrives while the loop runs the others.
        self._arrived = threading.Lock()

    def add(self, function: Callable[[], object]) -> None:
        """Never blocks, so a signal handler or a finalizer may call it."""
        self._pending.append((contextvars.copy_context(), function))
        if self._is_running:
            with _IF_LOCKED:
                self._arrived.release()
        else:
            post(self._loop, self._run)

    def _run(self) -> None:
        ends_at = monotonic() + LONGEST_TURN
        # The loop has its own work after any other function.
        is_burst = bool(self._pending)
        self._is_running = True
        try:
            while monotonic() < ends_at:
                if self._pending:
                    context, function = self._pending.popleft()
                    is_burst &= context.run(function) is True
                elif not (is_burst and self._arrived.acquire(timeout=BURST_GAP)):
                    return
        finally:
            self._is_running = False
            if self._pending:
                self._loop.call_soon(self._run)
