"""Waits for a provider's running calls before its client closes (PROTOCOL.md §41)."""

import asyncio
import contextlib
from collections.abc import Collection, Sequence

from . import _payloads as payloads
from ._errors import log
from ._session import Session, decode
from ._upstream import Upstream
from ._wire import NO_ROUTE, Frame, Type

# The `sequence` of the WITHDRAW that begins a stop.
STOP = 1


class Stopping:
    def __init__(self, session: Session | None, upstreams: Collection[Upstream]) -> None:
        # `None` once the wait is over.
        self._session = session
        self._upstreams = upstreams
        # The number of running calls and their service codes, according to the dispatcher.
        self._report: tuple[int, Sequence[int]] | None = None
        self.changed = asyncio.Event()
        if session is not None:
            session.send(Type.WITHDRAW, None, NO_ROUTE._replace(sequence=STOP))

    def on_report(self, frame: Frame) -> None:
        if (offer := decode(payloads.Offer, frame)) is not None:
            self._report = frame.route.sequence, offer.codes
            self.changed.set()

    def _running(self) -> tuple[int, Sequence[int]]:
        if self._report is not None:
            return self._report
        codes = [each.route.code for each in self._upstreams if each.may_be_call]
        return len(codes), codes

    def _is_busy(self) -> bool:
        return self._session is not None and (self._report is None or self._report[0] > 0)

    async def wait(self, timeout: float | None) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while self._is_busy():
                    self.changed.clear()
                    await self.changed.wait()
        self.end(f"the timeout of {timeout} s has passed")

    def end(self, cause: str) -> None:
        """Ends the wait. `cause` explains why any remaining calls are cut off."""
        count, codes = self._running()
        if self._session is not None and count > 0 and self._upstreams:
            text = "stop() has cut off running calls, which may run again: %s (calls: %d, services: %s)"
            log.warning(text, cause, count, sorted(set(codes)))
        self._session = None
        self.changed.set()
