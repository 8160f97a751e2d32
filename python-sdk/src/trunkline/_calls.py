"""Calls, which need only the last response of a stream (PROTOCOL.md §28.1)."""

import asyncio

from . import _payloads as payloads
from ._errors import MAX_U32, TrunklineError, check_integer, check_text, incomplete_answer
from ._messages import Gap, Message, SnapshotEnd, State
from ._params import encode_params
from ._position import Position
from ._receiver import HISTORY_LOST, Receiver
from ._requests import RequestTable
from ._session import Session
from ._skipping import LATE
from ._trace import trace_fields, with_trace
from ._wire import HEADER_BYTES, Route, Run, Type

# Maximum length of an execution key, in UTF-16 code units.
MAX_EXECUTION = 256
# The stream has had responses before the call joined it.
JOINED_LATE = Gap(reason="late")
_LIVE = payloads.Start.of(from_=payloads.LIVE)


def _is_empty_tombstone(message: Message) -> bool:
    """Dispatchers create empty tombstones, so one is the result only if there is nothing else, not even hidden."""
    return message.removed and not message.body and not message.final


def check_execution(execution: object) -> str:
    key = check_text("execution", execution)
    length = len(key.encode("utf-16-le")) // 2
    # An empty key means no key on the wire, so the call would be shared.
    if not 1 <= length <= MAX_EXECUTION:
        raise TrunklineError._of_call(
            "OPTION_INVALID", f"execution must have 1 to {MAX_EXECUTION} characters, not {length}"
        )
    return key


# The admin actions that are never resent, because a second run would hit messages that the first could not.
UNREPEATABLE = ("purge", "remove", "redeliver", "deleteQueue", "deleteGroup")


class Call(Receiver):
    """Keeps one response as they arrive, so it needs neither a buffer nor flow control."""

    def __init__(self, table: RequestTable, code: int, params: object, execution: str | None, trace: object) -> None:
        super().__init__(table, check_integer("code", code, 0, MAX_U32))
        self.position = Position(_LIVE)
        self._params = encode_params(params)
        self._execution = "" if execution is None else check_execution(execution)
        self._trace = None if trace is None else trace_fields(trace)
        self._is_repeatable = not (code == 0 and isinstance(params, dict) and params.get("do") in UNREPEATABLE)
        self._status: tuple[State, str] = ("waiting", "")
        self._last: Message | None = None
        # The gap that may hide responses after `_last`.
        self._doubt: Gap | None = None
        self._is_result_hidden = False
        # Resolves when the call ends or its time is up.
        self.settled: asyncio.Future[None] = table.owner.loop.create_future()

    def request(self, session: Session) -> payloads.Request:
        start = self.position.next_start()
        request = payloads.Request.of(
            request=self.id, params=self._params, start=start, call=True, execution=self._execution
        )
        if self.origin:
            # A resend rejoins its own run (M-185).
            resend = request.replace(origin=self.origin)
            # The mark is optional for a call, so it must not make the request too large.
            if HEADER_BYTES + len(resend.encode()) <= session.peer.max_message:
                request = resend
        return with_trace(request, self._trace, session) if self._trace else request

    def settle(self) -> None:
        if not self.settled.done():
            self.settled.set_result(None)

    def finish(self, failure: TrunklineError | None, *, cancel: bool = False) -> None:
        super().finish(failure, cancel=cancel)
        self.settle()

    def discard(self) -> None:
        self._last = None

    def leave(self) -> None:
        self.close()

    def report_timeout(self) -> None:
        """Lets the dispatcher detect an overload (M-183)."""
        if self.table.session is not None:
            self.table.session.send(Type.DETACH, None, Route(self.code, self.id))

    def explain_delay(self) -> str:
        state, reason = self._status
        if state != "live":
            queued = "the request is queued at the dispatcher or still running"
            return reason or f"{queued}: no provider of service {self.code} has replied"
        if self.line is not None and self.line.is_behind:
            return LATE.reason
        return f"the provider of service {self.code} accepted the request but has not completed it"

    def result(self) -> Message | None:
        """Returns the last response of an ended call, or None if the stream had sent it before the call joined."""
        last, doubt = self._last, self._doubt
        if self.failure is not None:
            raise self.failure
        if doubt is JOINED_LATE:
            return None
        if doubt is not None:
            raise incomplete_answer(doubt.reason)
        if last is None or (self._is_result_hidden and _is_empty_tombstone(last)):
            raise TrunklineError._of_call("COMPLETED", f"service {self.code} ended the stream without a response")
        if self._is_result_hidden:
            raise TrunklineError._of_call(
                "FORBIDDEN", f"the role's filter hides the final response of service {self.code}"
            )
        return last

    # ---- Messages from the dispatcher ----

    def on_accepted(self, route: Route, accepted: payloads.Accepted) -> None:
        if accepted.partial and not self.position.epoch:
            self._emit(JOINED_LATE)
        if self._begin(route, accepted):
            self._report_due_gap()

    def on_lost(self, reason: str) -> None:
        super().on_lost(reason)
        if self.origin and not self._is_repeatable:
            text = "the session ended before the reply: check whether the action has taken effect before you repeat it"
            self.finish(TrunklineError._of_call("DISCONNECTED", text, retryable=True))

    def _set_status(self, state: State, reason: str) -> None:
        self._status = (state, reason)

    def _emit(self, event: Gap | SnapshotEnd) -> None:
        # A gap without a position directly after a late join describes the responses from before the join.
        if isinstance(event, Gap) and (self._doubt is not JOINED_LATE or event.last > 0):
            self._doubt = event

    def _deliver(self, messages: list[Message], run: Run) -> None:
        self._report_due_gap()
        for message in messages:
            if (self._last or self._doubt) and _is_empty_tombstone(message):
                continue
            # The return handler `latest` can deliver an older response after a newer one.
            if self._last is None or self._doubt is not None or message.sequence > self._last.sequence:
                self._last = message
            self._doubt = None

    def _on_restart(self) -> None:
        self._emit(HISTORY_LOST)

    def _on_end(self, end: payloads.End) -> None:
        self._is_result_hidden = end.hidden
        super()._on_end(end)

    def _complete(self) -> None:
        self.finish(None)
