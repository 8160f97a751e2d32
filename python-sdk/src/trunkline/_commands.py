"""Commands, which start a handler at most once (PROTOCOL.md §43)."""

import asyncio
import contextvars
import uuid
from collections.abc import Callable

from . import _payloads as payloads
from ._calls import check_execution
from ._content import FINAL
from ._errors import MAX_U32, TrunklineError, check_integer, timed_out
from ._messages import Message
from ._params import encode_params
from ._requests import Reader, RequestTable
from ._session import Session, decode
from ._trace import trace_fields, with_trace
from ._wire import Frame, Route, Run, Type

current: contextvars.ContextVar[str | None] = contextvars.ContextVar("trunkline.execution", default=None)


def execution() -> str | None:
    """Returns the key of the command that the running handler serves, or `None` for anything but a command.

    The key is in a context variable, so it reaches the handler's tasks and `asyncio.to_thread`, but not other threads.
    """
    return current.get()


class Command(Reader):
    """One attempt: a request and its resends. It counts as sent while it has an `origin`."""

    def __init__(self, table: RequestTable, code: int, params: object, key: str | None, trace: object) -> None:
        super().__init__(table, check_integer("code", code, 1, MAX_U32))
        self._request = payloads.Request.of(
            params=encode_params(params),
            start=payloads.Start(payloads.LIVE),
            call=True,
            command=True,
            execution=str(uuid.uuid4()) if key is None else check_execution(key),
            generated_key=key is None,
        )
        self._trace = trace_fields(trace)
        # What the dispatcher has reported. In contrast, `failure` is an error of the client.
        self._outcome: Message | TrunklineError | None = None
        self._session: Session | None = None
        self._delay = f"no provider of service {code} has answered"

    async def run(self, timeout: float | None, connection_problem: Callable[[], str]) -> Message:
        self.table.add(self)
        try:
            async with asyncio.timeout(timeout):
                while not self.is_ended:
                    await self.wait_for_change()
        except TimeoutError:
            cause = connection_problem() if self.table.session is None else self._delay
            self.finish(timed_out(f"no answer within {timeout} s: {cause}"), cancel=True)
        else:
            # A command that has failed may have written too, unless it has not started.
            if not (isinstance(self._outcome, TrunklineError) and self._outcome.retryable):
                await self.table.flushes.wait(self.table.session)
        finally:
            self.close()
        return self.result()

    def result(self) -> Message:
        """Returns the answer of a command that has ended, or raises its error (M-218)."""
        if isinstance(self._outcome, Message):
            return self._outcome
        if self._outcome is not None:
            raise self._outcome
        failure = self.failure or TrunklineError._of_call("CLOSED", "the client was closed")
        if not self.origin:
            raise failure
        text = f"the command for service {self.code} may have run: {failure.message or failure.code}"
        raise TrunklineError._of_call("OUTCOME_UNKNOWN", text) from failure

    def _conclude(self, outcome: Message | TrunklineError) -> None:
        self._outcome = outcome
        self.finish(None)

    def request(self, session: Session) -> payloads.Request:
        self._session = session
        request = self._request.replace(request=self.id, origin=self.origin)
        return with_trace(request, self._trace, session) if self._trace else request

    def on_refused(self, error: TrunklineError) -> None:
        if error.code == "SHUTTING_DOWN" and error.retryable:
            # The next session carries the command as a new one.
            self.origin = b""
            self._delay = "the dispatcher is shutting down"
        else:
            self._conclude(error)

    def on_run(self, run: Run) -> None:
        if run.flags & FINAL:
            self._conclude(run.messages[-1])

    def on_frame(self, frame: Frame) -> None:
        if frame.type != Type.END or (end := decode(payloads.End, frame)) is None:
            return
        if end.code not in ("", "COMPLETED") and (end.code, end.exit) != ("EXITED", 0):
            self._conclude(TrunklineError._of_call(end.code, end.message, retryable=end.retryable, exit=end.exit))
        elif end.hidden:
            self.finish(TrunklineError._of_call("FORBIDDEN", "the role's filter hides its answer"))
        else:
            self.finish(TrunklineError._of_call("COMPLETED", "its answer was lost, or exceeds max_message"))

    def on_waiting(self, reason: str) -> None:
        super().on_waiting(reason)
        self._delay = reason

    def on_lost(self, reason: str) -> None:
        lost, self._session = self._session, None
        if lost is not None and lost.hello.nonce == self.origin and 0 < lost.unread_from <= self.id:
            self.origin = b""
        self._delay = f"no provider of service {self.code} has answered since the reconnect"

    def on_accepted(self, route: Route, accepted: payloads.Accepted) -> None:
        """A command has no position to resume from."""

    def discard(self) -> None:
        """An answer that has arrived outlasts the close of the client."""

    def leave(self) -> None:
        self.close()
