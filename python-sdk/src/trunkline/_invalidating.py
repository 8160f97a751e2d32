"""Sends invalidations, and repeats each until a dispatcher has confirmed it (PROTOCOL.md §53.1)."""

import asyncio
import functools
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from time import monotonic

from . import _payloads as payloads
from ._deadlines import Deadlines
from ._errors import MAX_U32, TrunklineError, check_integer, log
from ._params import encode_params, encode_stated_params
from ._session import Session, decode
from ._wire import HEADER_BYTES, Frame, Route, Type

# Seconds for which a caller waits for the confirmation, and after which a failed attempt is repeated.
PATIENCE = 1
# Seconds after which an unanswered attempt is repeated. A dispatcher waits up to 8 seconds for other nodes.
REPEAT_AFTER = 10
# Beyond this number of unconfirmed invalidations, further ones cover their whole service, and so are merged.
MAX_PENDING = 10_000
# Params beyond this size, in bytes, also cover the whole service.
MAX_PARAMS = 16 * 1024


def report_failure(code: object, cause: object) -> None:
    log.error("invalidating service %s has failed: %s", code, cause)


@dataclass(eq=False)
class _Pending:
    code: int
    number: int
    fields: payloads.Invalidation
    review: Callable[[], None]
    # Each caller has its own future, because cancelling one must not affect the others. `None` once they are resolved.
    callers: list[asyncio.Future[bool]] | None
    # The time of the attempt that has no answer yet.
    sent_at: float | None = None

    @property
    def name(self) -> tuple[int, bytes]:
        """Equal invalidations are merged while they are unsent."""
        return self.code, self.fields.params

    def resolve(self, is_confirmed: bool) -> None:
        for each in self.callers or ():
            if not each.done():
                each.set_result(is_confirmed)
        self.callers = None


class Invalidator:
    def __init__(self) -> None:
        self._session: Session | None = None
        self._pending: dict[int, _Pending] = {}
        self._unsent: dict[tuple[int, bytes], _Pending] = {}
        self._last_number = 0
        # An application may seed the functions of `random` equally in several processes.
        self._ids = random.Random()
        self._reviews = Deadlines()
        # Whether a delay has been logged since the last confirmation.
        self._is_failing = False

    async def invalidate(self, code: int, params: object) -> bool:
        try:
            check_integer("code", code, 1, MAX_U32)
            encoded = encode_params(params) if isinstance(params, (dict, Mapping)) else encode_stated_params(params)
        except TrunklineError as error:
            report_failure(code, error)
            return False
        is_all = not encoded or len(encoded) > MAX_PARAMS or len(self._pending) >= MAX_PENDING
        fields = payloads.Invalidation(b"" if is_all else encoded, is_all, self._ids.getrandbits(53))
        # The change has happened, so the invalidation outlasts a caller that is cancelled.
        if (callers := self._add(code, fields).callers) is None:
            return False
        callers.append(asyncio.get_running_loop().create_future())
        return await callers[-1]

    def _add(self, code: int, fields: payloads.Invalidation) -> _Pending:
        if (equal := self._unsent.get((code, fields.params))) is not None:
            # A dispatcher may have applied the earlier one, and would ignore its ID.
            equal.fields.id = fields.id
            return equal
        number = self._last_number = self._last_number + 1
        pending = self._pending[number] = _Pending(code, number, fields, functools.partial(self._review, number), [])
        self._reviews.add(PATIENCE, pending.review)
        # At the limit, it waits for its timer, so that those which follow are merged with it.
        if len(self._pending) > MAX_PENDING:
            self._hold(pending)
        else:
            self._send(pending)
        return pending

    def _send(self, pending: _Pending) -> None:
        if self._session is None:
            self._hold(pending)
            return
        self._stop_merging(pending)
        encoded = pending.fields.encode()
        if HEADER_BYTES + len(encoded) > self._session.peer.max_message:
            encoded = payloads.Invalidation(all=True, id=pending.fields.id).encode()
        pending.sent_at = monotonic()
        self._session.send_encoded(Type.INVALIDATE, encoded, Route(pending.code, 0, pending.number))

    def _hold(self, pending: _Pending) -> None:
        """Keeps an invalidation for its next attempt."""
        pending.sent_at = None
        self._unsent.setdefault(pending.name, pending)

    def _stop_merging(self, pending: _Pending) -> None:
        if self._unsent and self._unsent.get(pending.name) is pending:
            del self._unsent[pending.name]

    def _review(self, number: int) -> None:
        """Called every second while an invalidation is unconfirmed."""
        pending = self._pending[number]
        pending.resolve(False)
        self._report_delay(pending.code, "no dispatcher has confirmed it within a second")
        self._reviews.add(PATIENCE, pending.review)
        if pending.sent_at is None or monotonic() - pending.sent_at >= REPEAT_AFTER:
            self._send(pending)

    def on_invalidated(self, frame: Frame) -> None:
        if (pending := self._pending.get(frame.route.sequence)) is None or not (end := decode(payloads.End, frame)):
            return
        if end.retryable:
            self._hold(pending)
            self._report_delay(pending.code, end.message or end.code)
            return
        if end.code:
            report_failure(pending.code, f"{end.code}: {end.message}")
        else:
            self._is_failing = False
        self._finish(pending, is_confirmed=not end.code)

    def _finish(self, pending: _Pending, *, is_confirmed: bool) -> None:
        self._reviews.remove(PATIENCE, pending.review)
        del self._pending[pending.number]
        self._stop_merging(pending)
        pending.resolve(is_confirmed)

    def on_open(self, session: Session) -> None:
        self._session = session
        for pending in self._pending.values():
            self._send(pending)

    def on_lost(self) -> None:
        self._session = None
        for pending in self._pending.values():
            self._hold(pending)

    def close(self) -> None:
        if self._unsent:
            log.error("the client has closed with %d unsent invalidations", len(self._unsent))
        for pending in list(self._pending.values()):
            self._finish(pending, is_confirmed=False)

    def _report_delay(self, code: int, cause: str) -> None:
        if not self._is_failing:
            self._is_failing = True
            log.warning("an invalidation of service %d is delayed and will be repeated: %s", code, cause)
