"""One upstream subscription of a provider, and the task that runs its handler (PROTOCOL.md §7.4 and §26)."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterator
from time import monotonic
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from . import _cancellation, _commands, _trace, _users
from . import _payloads as payloads
from ._content import FINAL, JSON, REMOVED, SNAPSHOT, SNAPSHOT_END, Content, Meta, encode_body, encode_meta
from ._errors import TrunklineError, check_integer, log, shorten, warn_once
from ._failures import describe, is_cancellation, is_interrupt
from ._handlers import Handler
from ._messages import Gap, Live, Request, Response, SnapshotEnd, Stale
from ._params import encode_stated_params
from ._protobuf import Payload
from ._requests import Turn
from ._session import Session, size_of
from ._threads import Worker, call_anywhere
from ._wire import HEADER_BYTES, Route, Type, encode_message

if TYPE_CHECKING:
    from ._providing import Provider

MAX_REASON = 256
MAX_ERROR_MESSAGE = 900
# The `sequence` of a STATUS that leaves the request subject to the service's deadline.
NOT_ACCEPTED = 1
# The `sequence` of a NOT_PROVIDED for a command whose handler has not been called (M-220).
NOT_STARTED = 1
COMPLETED = payloads.End("COMPLETED")
WAITING = payloads.Status("stale", "waiting for the previous handler to stop and the new one to start")
# The codes with which the handler of a stream prevents a retry.
REFUSALS = ("REFUSED", "PARAMS_INVALID", "FORBIDDEN")
# These replace messages that can quote a body, its keys, or the exception of a serializer.
_UNQUOTED = {
    "BODY_INVALID": "the body cannot be encoded or decoded",
    "META_INVALID": "the tag, key or attributes cannot be encoded or decoded",
}

Output: TypeAlias = Content | Stale | Live | Gap | SnapshotEnd


def _encode(value: object) -> Output:
    if isinstance(value, (Stale, Live, Gap, SnapshotEnd)):
        return value
    if not isinstance(value, Response):
        flags, body = encode_body(value)
        return Content(flags, b"", body)
    flags, body = encode_body(value.body)
    flags |= (JSON if value.json else 0) | (FINAL if value.final else 0) | (REMOVED if value.removed else 0)
    return Content(flags, encode_meta(Meta(value.tag, value.key, value.attrs, value.content_type)), body)


def _handler_failed(*, retryable: bool = False) -> TrunklineError:
    # Subscribers get no details, because the text of an exception can contain secrets.
    return TrunklineError("HANDLER_FAILED", "the provider's handler raised an exception", retryable=retryable)


def is_refusal(error: TrunklineError) -> bool:
    return error.code in REFUSALS and not error.retryable


def _hidden(error: TrunklineError, *, is_call: bool) -> TrunklineError:
    """Replaces the error of a handler's own call, which concerns other services and hosts."""
    if error.code == "OUTCOME_UNKNOWN":
        return TrunklineError(error.code, "the command may or may not have run")
    # A stream is retried after HANDLER_FAILED.
    if not is_call and is_refusal(error):
        return TrunklineError("REFUSED", "the provider refused the request")
    return _handler_failed(retryable=error.retryable)


def _reportable(error: TrunklineError) -> TrunklineError:
    """Returns a copy that the protocol can carry. An error from a nested call must not look like a success."""
    try:
        code, message = shorten(str(error.code), 64), shorten(str(error.message), MAX_ERROR_MESSAGE)
        message = _UNQUOTED.get(code, message)
        status = None if error.exit is None else check_integer("exit", error.exit, -(2**31), 2**31 - 1)
        if code not in ("", "COMPLETED"):
            copy = TrunklineError(code, message, retryable=bool(error.retryable), exit=status)
            copy._issues = error._issues
            return copy
    except Exception:
        pass
    return _handler_failed()


class Upstream:
    """One upstream subscription, and the task that runs its handler."""

    def __init__(
        self,
        provider: "Provider",
        session: Session,
        route: Route,
        request: Request,
        *,
        is_table: bool,
        execution: str | None,
    ) -> None:
        self.route = route
        self.request = request
        # The key, if the request is a command.
        self.execution = execution
        # Whether the dispatcher has set the param `user`.
        self.is_per_user = False
        # Whether the stream is a table that merges several providers.
        self.is_merged = False
        # Whether the dispatcher caches the answer, and whether the stream is the decision of an authorizer.
        self.is_cached = False
        self.is_authorizer = False
        self.is_accepted = False
        self.is_over = False
        # Whether the next handler of the request does not wait for this one, which may hang or is a command.
        self.is_detached = execution is not None
        self.has_started = False
        self.cancellation = _cancellation.Cancellation()
        # Resolves when the handler's task and threads have ended.
        self.finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._provider = provider
        self._session = session
        self._is_table = is_table
        self._has_reported = False
        # Whether a function has returned its answer, so that none of its code remains to run.
        self._has_returned = False
        self._keys: Literal["loading", "complete", "interrupted"] = "loading"
        self._turn = Turn()
        self._running = 0
        # Whether the stream was reported as stale while the handler waited for the previous one.
        self._is_delayed = False
        self._generator_worker: Worker | None = None
        self._callback_worker: Worker | None = None

    @property
    def is_blocking_generator(self) -> bool:
        return self._generator_worker is not None

    @property
    def refusal_route(self) -> Route:
        return self.route._replace(sequence=NOT_STARTED) if self.execution and not self.has_started else self.route

    @property
    def may_be_call(self) -> bool:
        """Whether the handler may be working on an answer. Only the dispatcher knows whether a caller waits for one."""
        return not (self._is_table or self.handler.takes_table or self.handler.query)

    @property
    def is_cleaning(self) -> bool:
        """Whether a cleanup that the SDK has started still runs: a cancelled task, a callback or a generator's end."""
        if self._callback_worker is not None and not self._callback_worker.exited.done():
            return True
        if self._generator_worker is not None:
            return self._generator_worker.is_closing_generator
        return self.handler.is_async or not self._task.done()

    def start(self, handler: Handler) -> None:
        self.handler = handler
        self._task = asyncio.create_task(self._serve(), name=f"trunkline-service-{self.route.code}")
        self._track(self._task)

    def _track(self, part: asyncio.Future[None]) -> None:
        self._running += 1
        part.add_done_callback(self._on_part_done)

    def _on_part_done(self, _: object) -> None:
        if self._task.done():
            # The stream is still open if a signal has interrupted the task, or if the task never started.
            self._provider.on_interrupted(self)
        self._running -= 1
        if self._running == 0:
            self.finished.set_result(None)

    def send(self, kind: Type, payload: Payload | None = None) -> None:
        if not self.is_over:
            self._session.send(kind, payload, self.route)

    def report_waiting(self) -> None:
        """Makes the stream stale until the handler accepts the request. The handler can still refuse it."""
        if not (self._is_delayed or self.is_over):
            self._is_delayed = True
            self._session.send(Type.STATUS, WAITING, self.route._replace(sequence=NOT_ACCEPTED))
            self._on_answered()

    def _accept(self, *, is_stale: bool = False) -> None:
        if not self.is_accepted:
            self.is_accepted = True
            if not self._is_delayed:
                self.answer(Type.ACCEPTED)
            elif not is_stale:
                self.send(Type.STATUS, payloads.Status("live"))

    def answer(self, kind: Type) -> None:
        """Sends ACCEPTED or PROBE_REPLY."""
        self.send(kind)
        self._on_answered()

    def _on_answered(self) -> None:
        """Called when the dispatcher has been sent a message that it takes for the answer."""

    def cancel(self) -> None:
        self._task.cancel()
        self.stop()

    def stop(self) -> None:
        """Marks the stream as ended, and tells the handler's thread."""
        self.is_over = True
        callbacks = self.cancellation._set()
        if callbacks or not self._has_returned:
            self._provider.cleanups.on_stopping(self)
        if self._provider.stopping is not None:
            self._provider.stopping.changed.set()
        if callbacks:
            with contextlib.closing(Worker()) as worker:
                self._callback_worker = worker
                self._track(worker.exited)
                try:
                    worker.submit(functools.partial(_cancellation.run_callbacks, callbacks))
                except RuntimeError:
                    # No thread can be started, for example while the interpreter exits.
                    _cancellation.run_callbacks(callbacks)

    async def _serve(self) -> None:
        _cancellation.current.set(self.cancellation)
        _trace.current.set(self.request.trace)
        _commands.current.set(self.execution)
        _users.current.set(self.request if self.is_per_user else None)
        try:
            call, parsed = self.handler.bind(self.request, is_per_user=self.is_per_user)
            self._report_parsed(parsed)
            if self.execution is None and self._provider.cleanups.has_stopping:
                await self._provider.cleanups.wait_for_previous(self)
            # A query takes a thread for each run.
            if self.handler.is_async or self.handler.query:
                self.has_started = True
                await self._run(call, None)
            else:
                with contextlib.closing(self._provider.new_worker(in_order=bool(self.execution))) as worker:
                    self.has_started = True
                    self._track(worker.exited)
                    await self._run(call, worker)
            self._end(Type.END, COMPLETED)
        except BaseException as error:
            if is_interrupt(error):
                raise
            if is_cancellation(error) and not self.is_over:
                # A loop that shuts down cancels the connection too, and the stream then moves to another provider.
                await asyncio.sleep(0)
            self._on_error(error)

    def _report_parsed(self, parsed: object) -> None:
        """Lets an invalidation find a cached answer by the params that its handler has received (M-253)."""
        if self.is_cached and (changed := self._changed_params(parsed)) is not None:
            self.send(Type.PARSED, changed)

    def _changed_params(self, parsed: object) -> payloads.Upstream | None:
        try:
            fields = payloads.Upstream(encode_stated_params(parsed, self.request.params_bytes))
            self._session.check_size(HEADER_BYTES + len(fields.encode()))
        except TrunklineError:
            # An invalidation cannot name such values either.
            return None
        return None if fields.params in (b"", b"{}", self.request.params_bytes) else fields

    def _on_error(self, error: BaseException) -> None:
        code = self.route.code
        if isinstance(error, TrunklineError) and error._is_failed_call and not self.is_over:
            log.error("the handler of service %d failed", code, exc_info=error)
            self._fail(_hidden(error, is_call=self.handler.answers_calls))
        elif isinstance(error, TrunklineError):
            failure = _reportable(error)
            if failure.code == "PARAMS_INVALID" and not self.is_accepted:
                log.info("service %d refused a request: %s", code, failure)
            else:
                log.warning("the handler of service %d ended its stream: %s", code, describe(error))
            self._fail(failure)
        elif not (self.is_over and is_cancellation(error)):
            log.error("the handler of service %d failed", code, exc_info=error)
            self._fail(_handler_failed())

    async def _run(self, call: Callable[[], object], worker: Worker | None) -> None:
        result = await call_anywhere(call, worker)
        if isinstance(result, AsyncIterable):
            self._provider.on_streaming(self.handler)
            if worker is not None:
                worker.close()
            await self._stream(result, self._encode_yielded)
        elif isinstance(result, Iterator) and worker is not None:
            self._provider.on_streaming(self.handler)
            self._generator_worker = worker
            await self._stream(worker.iterate(result, self._encode_yielded), None)
        elif isinstance(answer := self._encode_returned(result), Content):
            self._has_returned = True
            await self._respond(Content(answer.flags | FINAL, answer.meta, answer.body))
        else:
            raise TypeError(f"a handler must yield {type(result).__name__} instead of returning it")

    def _encode_returned(self, value: object) -> Output:
        return _encode(self.handler.undeclared.returned(value))

    def _encode_yielded(self, value: object) -> Output:
        return _encode(self.handler.undeclared.yielded(value))

    async def _stream(self, values: AsyncIterable[Any], encode: Callable[[object], Output] | None) -> None:
        # The request is accepted when the generator first waits or yields, so an exception before that refuses it.
        asyncio.get_running_loop().call_soon(self._accept)
        iterator = aiter(values)
        try:
            step = anext(iterator)
            while True:
                try:
                    value = await step
                except StopAsyncIteration:
                    break
                interruption = await self._send(value if encode is None else encode(value))
                if self.is_over:
                    break
                if interruption is None:
                    step = anext(iterator)
                elif isinstance(iterator, AsyncGenerator):
                    step = iterator.athrow(interruption)
                else:
                    raise interruption
        finally:
            if isinstance(iterator, AsyncGenerator):
                await iterator.aclose()

    async def _send(self, output: Output) -> asyncio.CancelledError | None:
        """Sends what a generator has yielded, and returns a cancellation that is meant for the generator.

        A task group or timeout around the `yield` cancels this task, and has to see the CancelledError itself.
        """
        interruption = None
        unsent = output if isinstance(output, Content) else None
        if not isinstance(output, Content):
            self._report(output)
        while True:
            try:
                if unsent is not None:
                    await self._respond(unsent)
                    unsent = None
                if monotonic() > self._turn.ends_at and not self.is_over:
                    await self._turn.next()
                return interruption
            except asyncio.CancelledError as error:
                if self.is_over:
                    raise
                interruption = error

    async def _respond(self, content: Content) -> None:
        session = self._session
        session.check_size(size_of(content))
        self._has_reported = True
        if not self.is_accepted:
            self._accept()
        while session.credit <= 0 and not self.is_over:
            await self._provider.wait_for_credit()
        if not self.is_over:
            session.send_data(encode_message(Type.RESPONSE, self.route, content))
            if content.flags & FINAL:
                self._provider.on_ended(self)

    def _report(self, event: Stale | Live | Gap | SnapshotEnd) -> None:
        is_first, self._has_reported = not self._has_reported, True
        # A `Live()` that accepts the request confirms no value. A thread's generator is accepted before it can yield.
        if isinstance(event, Live) and (not self.is_accepted or (is_first and self.is_blocking_generator)):
            self._accept()
            return
        self._accept(is_stale=isinstance(event, Stale))
        if self._is_table:
            self._follow_keys(event)
        if isinstance(event, SnapshotEnd):
            if not self.is_over:
                marker = Content(SNAPSHOT | SNAPSHOT_END, b"", b"")
                self._session.send_data(encode_message(Type.RESPONSE, self.route, marker))
        elif isinstance(event, Stale):
            self.send(Type.STATUS, payloads.Status("stale", shorten(str(event.reason), MAX_REASON)))
        elif isinstance(event, Live):
            self.send(Type.STATUS, payloads.Status("live"))
        else:
            self.send(Type.GAP)

    def _follow_keys(self, event: Stale | Live | Gap | SnapshotEnd) -> None:
        if isinstance(event, Gap):
            self._keys = "loading"
        elif isinstance(event, Stale) and self._keys == "complete":
            self._keys = "interrupted"
        elif isinstance(event, SnapshotEnd):
            if self._keys == "interrupted":
                advice = "use provide_table, or yield Gap() before sending all keys again"
                warn_once(f"service {self.route.code}: SnapshotEnd() after Stale() deletes no keys: {advice}")
            self._keys = "complete"

    def _fail(self, error: TrunklineError) -> None:
        if self.is_over:
            return
        if self.execution and self.has_started and error.code == "NOT_PROVIDED":
            self._end(Type.REFUSED, payloads.Refused(0, error.code, error.message, error.retryable))
        # Any other refusal of a command would lose its `retryable`.
        elif error.code == "NOT_PROVIDED" or (error.retryable and self.refusal_route.sequence == NOT_STARTED):
            self._provider.on_interrupted(self)
        elif self.is_accepted or error.exit is not None:
            end = payloads.End(error.code, error.message, error.exit, error.retryable, issues=error._issues)
            self._end(Type.END, end)
        else:
            refused = payloads.Refused(0, error.code, error.message, error.retryable, issues=error._issues)
            self._end(Type.REFUSED, refused)

    def _end(self, kind: Type, payload: Payload) -> None:
        if kind == Type.END:
            self._accept()
        if not self.is_over:
            self.send(kind, payload)
            self._provider.on_ended(self)
