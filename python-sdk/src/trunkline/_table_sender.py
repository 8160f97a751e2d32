"""Sends the dispatcher what it lacks of a provided table, as credit allows (PROTOCOL.md §38)."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from typing import Literal

from . import _payloads as payloads
from ._content import REMOVED, SNAPSHOT, SNAPSHOT_END, Content, encode_key
from ._session import Session, size_of
from ._table_rows import ABSENT, Differences, PendingReplacements, Rows
from ._threads import post
from ._wire import LoadPhase, Route, Type, encode_message

# Bytes that one table sends before the session's other streams have their turn.
TURN_BYTES = 64 * 1024
# Holds the place of the end-of-keys marker among the unsent keys, so that later changes cannot postpone it.
MARKER = ""
LIVE = payloads.Status("live")


class TableSender:
    """Any thread may change the rows. Only the event loop calls `run`, `drain`, `flush` and `announce_load`."""

    def __init__(self, session: Session, route: Route, *, is_merged: bool) -> None:
        self.has_answered = False
        self._is_merged = is_merged
        self._session = session
        self._route = route
        self._loop = asyncio.get_running_loop()
        self._lock = threading.RLock()
        # A stale table sends no rows, because any response would end the outage at the dispatcher.
        self._state: Literal["stale", "live", "closed"] = "stale"
        self._table = Differences()
        self._pending = PendingReplacements()
        # The unsent reports, which go ahead of the rows in this order.
        self._reports: dict[Literal["stale", "load", "live"], payloads.Status | None] = {}
        self._changed = asyncio.Event()
        self._is_woken = False

    @property
    def is_closed(self) -> bool:
        return self._state == "closed"

    def encode(self, content: Content) -> bytes:
        self._session.check_size(size_of(content))
        return encode_message(Type.RESPONSE, self._route, content)

    def begin_replace(self) -> int:
        with self._lock:
            return self._pending.open()

    def wants(self, call: int) -> bool:
        return not self.is_closed and self._pending.is_open(call)

    def replace(self, call: int, rows: Rows) -> None:
        with self._lock:
            if not self.wants(call):
                return
            self._pending.replay(call, rows)
            self._pending.close(call)
            self._table.replace(rows)
            if self._state == "stale":
                self._state = "live"
                self._table.unsent[MARKER] = ABSENT
                self._reports["load"] = None
            # Also restarts the service's `staleAfter` timeout if no row has changed.
            self._reports["live"] = LIVE
            self._wake()

    def put(self, key: str, row: bytes) -> None:
        with self._lock:
            self._pending.record(key, row)
            if self._is_merged and row == ABSENT:
                self._table.doubt(key)
            if self._state == "live":
                self._table.put(key, row)
                self._wake()

    def stale(self, reason: str) -> None:
        with self._lock:
            if self.is_closed:
                return
            self._state = "stale"
            self._pending.close(self._pending.newest)
            self._table.unsent.pop(MARKER, None)
            self._reports = {"stale": payloads.Status("stale", reason)}
            self._wake()

    def close(self) -> None:
        with self._lock:
            self._state = "closed"
            self._table, self._pending, self._reports = Differences(), PendingReplacements(), {}

    def _wake(self) -> None:
        if not self._is_woken:
            self._is_woken = True
            post(self._loop, self._on_woken)

    def _on_woken(self) -> None:
        self._is_woken = False
        if self.flush():
            self._changed.set()

    async def run(self, wait_for_credit: Callable[[], Awaitable[None]]) -> None:
        """Sends the rows that had to wait, until it is cancelled."""
        while await self._changed.wait():
            self._changed.clear()
            await self.drain(wait_for_credit)

    async def drain(self, wait_for_credit: Callable[[], Awaitable[None]]) -> None:
        """Returns when no rows remain to be sent."""
        while self.flush():
            await (asyncio.sleep(0) if self._session.credit > 0 else wait_for_credit())

    def flush(self) -> bool:
        """Sends the reports and one turn of rows. Returns whether rows remain to be sent."""
        with self._lock:
            for status in self._reports.values():
                if status is not None:
                    self._session.send(Type.STATUS, status, self._route)
                if status is None or not self.has_answered:
                    self.announce_load()
            self._reports.clear()
            if self._state != "live":
                return False
            unsent = self._table.unsent
            floor = max(0, self._session.credit - TURN_BYTES)
            while unsent and self._session.credit > floor:
                self._session.send_data(self._message_of(unsent.popitem(last=False)[0]))
            return bool(unsent)

    def announce_load(self) -> None:
        self.has_answered = True
        for phase in (LoadPhase.DECLARED, LoadPhase.LOADING):
            self._session.send(Type.LOAD, None, self._route._replace(sequence=phase))

    def _message_of(self, key: str) -> bytes:
        if key == MARKER:
            return self.encode(Content(SNAPSHOT | SNAPSHOT_END, b"", b""))
        return self._table.rows.get(key) or self.encode(Content(REMOVED, encode_key(key), b""))
