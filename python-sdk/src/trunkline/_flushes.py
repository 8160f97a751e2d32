"""Lets a command wait until the client's queries show what was invalidated before its answer (M-259)."""

import asyncio
import contextlib

from ._session import Session
from ._wire import Route, Type

# Longest wait after the answer, in seconds.
FLUSH_TIMEOUT = 2


class Flushes:
    def __init__(self) -> None:
        # The service code of each request that the dispatcher has declared as a query, by request ID.
        self._queries: dict[int, int] = {}
        # By ascending number, the requests that have yet to confirm, and the event that follows the last of them.
        self._pending: dict[int, tuple[set[int], asyncio.Event]] = {}
        self._last = 0

    async def wait(self, session: Session | None) -> None:
        """Returns once all queries are up to date, the session is lost, or the time is up."""
        if not self._queries or session is None:
            return
        number = self._last = self._last + 1
        _, done = self._pending[number] = set(self._queries), asyncio.Event()
        for request, code in self._queries.items():
            session.send(Type.FLUSH, None, Route(code, request, number))
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(FLUSH_TIMEOUT):
                    await done.wait()
        finally:
            del self._pending[number]

    def on_declared(self, request: int, code: int) -> None:
        self._queries[request] = code

    def on_flushed(self, request: int, up_to: int) -> None:
        """A FLUSHED also answers the earlier FLUSH messages of its request."""
        for number, (unconfirmed, done) in self._pending.items():
            if number > up_to:
                return
            unconfirmed.discard(request)
            if not unconfirmed:
                done.set()

    def on_removed(self, request: int) -> None:
        if self._queries.pop(request, None) is not None:
            self.on_flushed(request, self._last)

    def on_lost(self) -> None:
        for _, done in self._pending.values():
            done.set()
