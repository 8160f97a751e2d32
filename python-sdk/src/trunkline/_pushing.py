"""Pushes events to pushed services, each at most once and in the order of the calls (PROTOCOL.md §47)."""

import asyncio
from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import dataclass
from time import monotonic
from typing import TypedDict

from . import _payloads as payloads
from ._content import JSON, Attribute
from ._errors import MAX_U32, TrunklineError, check_integer, check_keywords, timed_out
from ._messages import Publication
from ._params import encode_params
from ._publishing import MAX_UNCONFIRMED, MAX_UNCONFIRMED_BYTES, encode_publication
from ._session import Session, decode
from ._wire import HEADER_BYTES, Frame, Route, Type

PUSH_TIMEOUT = 10
# Maximum number of sent pushes without an answer. Their size is limited to the dispatcher's receive window.
MAX_UNANSWERED = 4096
# The dispatcher gives up this much earlier, so that its more precise error arrives in time: a fraction, and in seconds.
MARGIN = 0.1
MAX_MARGIN = 1
MAX_TIMEOUT_MS = 2**31 - 1


class PushOptions(TypedDict, total=False):
    key: str
    tag: str
    attrs: Mapping[str, Attribute]
    content_type: str
    json: bool
    """Marks a string or bytes body as already encoded JSON."""


@dataclass(frozen=True, slots=True)
class PushResult:
    """What the dispatcher reports for an event that it has accepted."""

    sequence: int
    """The event's sequence number in its stream."""
    subscribed: bool
    """Whether the stream had a subscriber, which is no proof of delivery."""


def _with_user(params: object, user: object) -> dict[str, object]:
    if not isinstance(user, str) or not user:
        raise TrunklineError._of_call("OPTION_INVALID", "user must be the name of a user, as a string")
    if params is not None and not isinstance(params, Mapping):
        raise TrunklineError._of_call("PARAMS_INVALID", "with user, params must be a dictionary")
    return {**(params or {}), "user": user}


class Push:
    """One event, from the call until its outcome."""

    def __init__(self, code: int, body: object, params: object, user: str | None, options: PushOptions) -> None:
        check_keywords("push", options, PushOptions)
        if isinstance(body, Publication):
            raise TrunklineError._of_call(
                "BODY_INVALID", "a Publication is for queues: pass its body and options to push()"
            )
        self.code = check_integer("code", code, 1, MAX_U32)
        flags, meta, content = encode_publication(Publication(body, **options))
        params = params if user is None else _with_user(params, user)
        declared = "" if user is None else "push per user"
        self.payload = payloads.Push(encode_params(params), meta, content, bool(flags & JSON), declared=declared)
        self.size = len(self.payload.params) + len(meta) + len(content)
        self.deadline = float("inf")
        self.was_sent = False
        self.outcome: PushResult | TrunklineError | None = None
        self.done = asyncio.Event()

    @property
    def progress(self) -> str:
        if self.was_sent:
            return "no result arrived: the event may have been delivered"
        return "the event was not sent"

    def settle(self, outcome: PushResult | TrunklineError) -> None:
        if self.outcome is None:
            self.outcome = outcome
            self.done.set()

    def disconnect(self, reason: TrunklineError, *, retryable: bool) -> None:
        self.settle(TrunklineError._of_call("DISCONNECTED", f"{self.progress} ({reason})", retryable=retryable))

    def result(self) -> PushResult:
        """Returns the result of a push that has ended, or raises its error."""
        if isinstance(self.outcome, PushResult):
            return self.outcome
        raise self.outcome or TrunklineError._of_call("CLOSED", "the client was closed")


class Pusher:
    def __init__(self) -> None:
        self._session: Session | None = None
        self._unsent: OrderedDict[Push, None] = OrderedDict()
        # By number. A push that has timed out stays until its answer, because the dispatcher still holds it.
        self._unanswered: dict[int, Push] = {}
        self._unsent_bytes = 0
        self._unanswered_bytes = 0
        self._last_number = 0

    async def push(self, push: Push, timeout: float | None) -> PushResult:
        count, size = len(self._unsent) + len(self._unanswered), self._unsent_bytes + self._unanswered_bytes
        if count >= MAX_UNCONFIRMED or size >= MAX_UNCONFIRMED_BYTES:
            text = f"{count} pushes of {size} bytes are already in progress: wait for some before pushing more"
            raise TrunklineError._of_call("LIMIT_EXCEEDED", text, retryable=True)
        if timeout is not None:
            push.deadline = monotonic() + timeout
        self._unsent[push] = None
        self._unsent_bytes += push.size
        self._send()
        try:
            async with asyncio.timeout(timeout):
                await push.done.wait()
        except TimeoutError:
            push.settle(timed_out(push.progress))
        finally:
            self._dequeue(push)
        return push.result()

    def _dequeue(self, push: Push) -> None:
        if push in self._unsent:
            del self._unsent[push]
            self._unsent_bytes -= push.size

    def _send(self) -> None:
        while self._unsent and (session := self._session) is not None:
            if len(self._unanswered) >= MAX_UNANSWERED or self._unanswered_bytes > session.peer.credit:
                return
            push = next(iter(self._unsent))
            self._dequeue(push)
            try:
                self._write(session, push)
            except TrunklineError as error:
                push.settle(error)

    def _write(self, session: Session, push: Push) -> None:
        left = push.deadline - monotonic()
        push.payload.timeout_ms = int(max(1, min(MAX_TIMEOUT_MS, 1000 * (left - min(MAX_MARGIN, left * MARGIN)))))
        encoded = push.payload.encode()
        session.check_size(HEADER_BYTES + len(encoded))
        self._last_number += 1
        self._unanswered[self._last_number] = push
        self._unanswered_bytes += push.size
        push.was_sent = True
        session.send_encoded(Type.PUSH, encoded, Route(push.code, 0, self._last_number))

    def on_open(self, session: Session) -> None:
        self._session = session
        self._send()

    def on_pushed(self, frame: Frame) -> None:
        if (push := self._unanswered.pop(frame.route.sequence, None)) is None:
            return
        self._unanswered_bytes -= push.size
        if (pushed := decode(payloads.Pushed, frame)) is None:
            push.settle(TrunklineError._of_call("DISCONNECTED", push.progress, retryable=True))
        elif pushed.code:
            push.settle(TrunklineError._of_call(pushed.code, pushed.message, retryable=pushed.retryable))
        else:
            push.settle(PushResult(pushed.sequence, pushed.subscribed))
        self._send()

    def on_lost(self, reason: TrunklineError, *, retryable: bool = True) -> None:
        self._session = None
        for push in self._unanswered.values():
            push.disconnect(reason, retryable=retryable)
        self._unanswered.clear()
        self._unanswered_bytes = 0

    def close(self, reason: TrunklineError) -> None:
        self.on_lost(reason, retryable=False)
        for push in list(self._unsent):
            self._dequeue(push)
            push.disconnect(reason, retryable=False)
