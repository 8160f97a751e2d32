"""Providers: runs one handler for each upstream subscription (PROTOCOL.md §7.4 and §26)."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterator
from time import monotonic
from typing import Any, TypeAlias

from . import _cancellation
from . import _payloads as payloads
from ._content import FINAL, JSON, REMOVED, SNAPSHOT, SNAPSHOT_END, Content, Meta, encode_body, encode_meta
from ._errors import MAX_U32, TrunklineError, check_integer, log, shorten
from ._failures import describe, is_cancellation, is_interrupt
from ._handlers import Handler
from ._messages import Gap, Live, Request, Response, SnapshotEnd, Stale
from ._protobuf import Payload
from ._requests import Turn
from ._session import Session, decode, size_of
from ._threads import Worker, call_anywhere
from ._wire import Frame, LoadPhase, Route, Type, encode_message

# Number of ended lines that are remembered (M-69).
MAX_ENDED_LINES = 1024
# Most plain functions and generators that run at once, each in its own thread.
MAX_THREADS = 1024
# Most codes of a range for which a handler is remembered to yield `SnapshotEnd()`.
MAX_MARKED_CODES = 10_000
MAX_REASON = 256
MAX_ERROR_MESSAGE = 900
# Seconds after the end of a stream for which the request's next handler waits for its handler.
CLEANUP_TIMEOUT = 4
OVERDUE = (
    "the previous handler of the request has not stopped yet; starting the new one anyway, although a late cleanup "
    "can undo its setup: see trunkline.cancellation()"
)
# The `sequence` of a REQUEST or PROBE for a table (PROTOCOL.md §31.2), and of a CANCEL for a detached stream (M-186).
TABLE = DETACHED = 1

Output: TypeAlias = Content | Stale | Live | Gap | SnapshotEnd


def code_range(code: int | range) -> range:
    if not isinstance(code, range):
        return range(check_integer("code", code, 1, MAX_U32), code + 1)
    if code.step != 1 or not 1 <= code.start < code.stop <= MAX_U32 + 1:
        raise TrunklineError("OPTION_INVALID", f"{code!r} is not a range of consecutive service codes")
    return code


def _encode(value: object) -> Output:
    if isinstance(value, Stale | Live | Gap | SnapshotEnd):
        return value
    if not isinstance(value, Response):
        flags, body = encode_body(value)
        return Content(flags, b"", body)
    flags, body = encode_body(value.body)
    flags |= (JSON if value.json else 0) | (FINAL if value.final else 0) | (REMOVED if value.removed else 0)
    return Content(flags, encode_meta(Meta(value.tag, value.key, value.attrs, value.content_type)), body)


def _is_newer(generation: int, other: int) -> bool:
    return 0 < (generation - other) % 2**32 < 2**31


def _handler_failed() -> TrunklineError:
    # Subscribers get no details, because the text of an exception can contain secrets.
    return TrunklineError("HANDLER_FAILED", "the provider's handler raised an exception")


def _reportable(error: TrunklineError) -> TrunklineError:
    """Returns a copy that the protocol can carry. An error from a nested call must not look like a success."""
    try:
        code, message = shorten(str(error.code), 64), shorten(str(error.message), MAX_ERROR_MESSAGE)
        status = None if error.exit is None else check_integer("exit", error.exit, -(2**31), 2**31 - 1)
        if code not in ("", "COMPLETED"):
            return TrunklineError(code, message, retryable=bool(error.retryable), exit=status)
    except Exception:
        pass
    return _handler_failed()


class Upstream:
    """One upstream subscription, and the task that runs its handler."""

    def __init__(
        self, provider: "Provider", session: Session, route: Route, request: Request, *, is_table: bool
    ) -> None:
        self.route = route
        self.request = request
        self.is_accepted = False
        self.is_over = False
        # Whether the handler may hang, so that the next handler of the request does not wait for it.
        self.is_detached = False
        self.stopped_at = 0.0
        self.cancellation = _cancellation.Cancellation()
        # Resolves when the handler's task and threads have ended.
        self.finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._provider = provider
        self._session = session
        self._is_table = is_table
        self._is_answered = False
        self._has_gap = False
        self._turn = Turn()
        self._running = 0
        self._is_blocking_generator = False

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

    def _accept(self) -> None:
        if not self.is_accepted:
            self.is_accepted = True
            self.answer(Type.ACCEPTED)

    def answer(self, kind: Type) -> None:
        """Sends ACCEPTED or PROBE_REPLY. With the first of them, the dispatcher starts to wait for a table's keys."""
        self.send(kind)
        is_first, self._is_answered = not self._is_answered, True
        # A dispatcher that has not seen this handler's marker, such as a restarted one, would stop waiting for it.
        will_mark = self._is_table and self.route.code in self.handler.marked_codes
        if is_first and will_mark and not self.is_over and self._session.supports("load"):
            self._session.send(Type.LOAD, None, self.route._replace(sequence=LoadPhase.LOADING))

    async def wait_until_finished(self) -> None:
        """Waits for a stopped handler, but not beyond the limit, because it may sleep or hang."""
        await asyncio.wait([self.finished], timeout=self.stopped_at + CLEANUP_TIMEOUT - monotonic())

    def closing(self) -> asyncio.Future[None]:
        """Returns what `close` waits for. A blocking generator that wakes up would first start its next step."""
        return asyncio.create_task(self.wait_until_finished()) if self._is_blocking_generator else self.finished

    def cancel(self) -> None:
        self._task.cancel()
        self.stop()

    def stop(self) -> None:
        """Marks the stream as ended, and tells the handler's thread."""
        self.is_over = True
        self.stopped_at = monotonic()
        self._provider.on_stopping(self)
        if callbacks := self.cancellation._set():
            with contextlib.closing(Worker()) as worker:
                self._track(worker.exited)
                try:
                    worker.submit(functools.partial(_cancellation.run_callbacks, callbacks))
                except RuntimeError:
                    # No thread can be started, for example while the interpreter exits.
                    _cancellation.run_callbacks(callbacks)

    async def _serve(self) -> None:
        _cancellation.current.set(self.cancellation)
        try:
            call = self.handler.bind(self.request)
            await self._wait_for_previous_handlers()
            if self.handler.is_async:
                await self._run(call, None)
            else:
                with contextlib.closing(self._provider.new_worker()) as worker:
                    self._track(worker.exited)
                    await self._run(call, worker)
            self._end(Type.END, payloads.End("COMPLETED"))
        except BaseException as error:
            if is_interrupt(error):
                raise
            if is_cancellation(error) and not self.is_over:
                # A loop that shuts down cancels the connection too, and the stream then moves to another provider.
                await asyncio.sleep(0)
            self._on_error(error)

    def _on_error(self, error: BaseException) -> None:
        code = self.route.code
        if isinstance(error, TrunklineError):
            failure = _reportable(error)
            if failure.code == "PARAMS_INVALID" and not self.is_accepted:
                log.info("service %d refused a request: %s", code, failure)
            else:
                log.warning("the handler of service %d ended its stream: %s", code, describe(error))
            self._fail(failure)
        elif not (self.is_over and is_cancellation(error)):
            log.error("the handler of service %d failed", code, exc_info=error)
            self._fail(_handler_failed())

    async def _wait_for_previous_handlers(self) -> None:
        """Keeps the cleanup of an old handler from undoing what the new one sets up for the same request."""
        previous = self._provider.stopping(self.request)
        for each in previous:
            await each.wait_until_finished()
        if not all(each.finished.done() for each in previous):
            log.warning("service %d: %s", self.route.code, OVERDUE)

    async def _run(self, call: Callable[[], object], worker: Worker | None) -> None:
        result = await call_anywhere(call, worker)
        if isinstance(result, AsyncIterable):
            if worker is not None:
                worker.close()
            await self._stream(result, _encode)
        elif isinstance(result, Iterator) and worker is not None:
            self._is_blocking_generator = True
            await self._stream(worker.iterate(result, _encode), None)
        elif isinstance(answer := _encode(result), Content):
            await self._respond(answer._replace(flags=answer.flags | FINAL))
        else:
            raise TypeError(f"a handler must yield {type(result).__name__} instead of returning it")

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
        if not self.is_accepted:
            self._accept()
        while session.credit <= 0 and not self.is_over:
            await self._provider.wait_for_credit()
        if not self.is_over:
            session.send_data(encode_message(Type.RESPONSE, self.route, content))
            if content.flags & FINAL:
                self._provider.on_ended(self)

    def _report(self, event: Stale | Live | Gap | SnapshotEnd) -> None:
        self._accept()
        self._has_gap |= isinstance(event, Gap)
        if isinstance(event, SnapshotEnd):
            # A handler that marks the end of a repair does not necessarily mark the end of its initial keys.
            if self._is_table and not self._has_gap and len(self.handler.marked_codes) < MAX_MARKED_CODES:
                self.handler.marked_codes.add(self.route.code)
            if self._session.supports("keys") and not self.is_over:
                marker = Content(SNAPSHOT | SNAPSHOT_END, b"", b"")
                self._session.send_data(encode_message(Type.RESPONSE, self.route, marker))
        elif not self._session.supports("source"):
            return
        elif isinstance(event, Stale):
            self.send(Type.STATUS, payloads.Status("stale", shorten(str(event.reason), MAX_REASON)))
        elif isinstance(event, Live):
            self.send(Type.STATUS, payloads.Status("live"))
        else:
            self.send(Type.GAP)

    def _fail(self, error: TrunklineError) -> None:
        if self.is_over:
            return
        if error.code == "NOT_PROVIDED":
            self._provider.on_interrupted(self)
        elif self.is_accepted or error.exit is not None:
            self._end(Type.END, payloads.End(error.code, error.message, error.exit, error.retryable))
        else:
            self._end(Type.REFUSED, payloads.Refused(0, error.code, error.message, error.retryable))

    def _end(self, kind: Type, payload: Payload) -> None:
        if kind == Type.END:
            self._accept()
        if not self.is_over:
            self.send(kind, payload)
            self._provider.on_ended(self)


class Provider:
    def __init__(self) -> None:
        self._session: Session | None = None
        self._by_code: dict[int, Handler] = {}
        self._by_range: list[Handler] = []
        self._upstreams: dict[int, Upstream] = {}
        # The last generation of each line that this provider has ended.
        self._ended: dict[int, int] = {}
        # The handlers whose streams have ended and that have not finished their cleanup.
        self._stopping: dict[Request, set[Upstream]] = {}
        self._credit = asyncio.Event()
        self._threads = 0

    # ---- Registration ----

    def register(self, handler: Handler) -> None:
        codes = handler.codes
        if len(codes) == 1:
            is_taken = codes.start in self._by_code
        else:
            is_taken = any(_conflicts(codes, each.codes) for each in self._by_range)
        if is_taken:
            raise TrunklineError("HANDLER_EXISTS", f"{_describe(codes)} already has a handler")
        if len(codes) == 1:
            self._by_code[codes.start] = handler
        else:
            self._by_range.append(handler)
            self._by_range.sort(key=lambda each: len(each.codes))
        self._offer(Type.OFFER, handler)

    def withdraw(self, codes: range) -> None:
        if len(codes) == 1:
            handler = self._by_code.pop(codes.start, None)
        elif (handler := next((each for each in self._by_range if each.codes == codes), None)) is not None:
            self._by_range.remove(handler)
        if handler is None:
            raise TrunklineError("OPTION_INVALID", f"{_describe(codes)} has no handler")
        self._offer(Type.WITHDRAW, handler)
        for upstream in [each for each in self._upstreams.values() if each.handler is handler]:
            self._not_provided(upstream.route)
            self._upstreams.pop(upstream.route.line).cancel()

    def _handlers(self) -> list[Handler]:
        return [*self._by_code.values(), *self._by_range]

    def _find(self, code: int) -> Handler | None:
        """Returns the handler with the narrowest range that contains the code."""
        return self._by_code.get(code) or next((each for each in self._by_range if code in each.codes), None)

    def _offer(self, kind: Type, handler: Handler) -> None:
        if self._session is not None:
            first, last = handler.codes[0], handler.codes[-1]
            self._session.send(kind, payloads.Offer([first]) if first == last else payloads.Offer([], [first, last]))

    def _not_provided(self, route: Route) -> None:
        if self._session is not None:
            refused = payloads.Refused(0, "NOT_PROVIDED", f"no handler for service {route.code}", retryable=True)
            self._session.send(Type.REFUSED, refused, route)

    # ---- Sessions ----

    def on_open(self, session: Session) -> None:
        self._session = session
        for handler in self._handlers():
            self._offer(Type.OFFER, handler)

    def on_lost(self) -> None:
        self._session = None
        for upstream in self._upstreams.values():
            upstream.cancel()
        self._upstreams.clear()
        self._ended.clear()

    def on_credit(self) -> None:
        self._credit.set()

    def running(self) -> list[asyncio.Future[None]]:
        """Returns what `close` waits for. A handler that closes the client cannot wait for itself."""
        caller = _cancellation.current.get()
        stopping = [each for same in self._stopping.values() for each in same]
        return [each.closing() for each in stopping if each.cancellation is not caller]

    def on_frame(self, frame: Frame) -> None:
        """Handles REQUEST, PROBE and CANCEL (M-64 and M-67)."""
        route = frame.route._replace(sequence=0)
        current = self._upstreams.get(route.line)
        if current is not None and _is_newer(current.route.generation, route.generation):
            return
        if current is not None and (frame.type == Type.CANCEL or current.route.generation != route.generation):
            if frame.type == Type.CANCEL and frame.route.sequence == DETACHED:
                current.is_detached = True
            self._upstreams.pop(route.line).cancel()
            current = None
        if frame.type == Type.CANCEL:
            return
        current = current or self._start(route, frame)
        if current is not None and frame.type == Type.PROBE:
            current.answer(Type.PROBE_REPLY)
        elif current is not None and current.is_accepted:
            current.send(Type.ACCEPTED)

    def _start(self, route: Route, frame: Frame) -> Upstream | None:
        if route.line in self._ended and not _is_newer(route.generation, self._ended[route.line]):
            return None
        request = decode(payloads.Upstream, frame)
        if request is None or self._session is None:
            return None
        if (handler := self._find(route.code)) is None:
            self._not_provided(route)
            return None
        upstream = self._upstreams[route.line] = Upstream(
            self, self._session, route, Request(route.code, request.params), is_table=frame.route.sequence == TABLE
        )
        upstream.start(handler)
        return upstream

    # ---- Calls from upstream subscriptions ----

    def stopping(self, request: Request) -> list[Upstream]:
        """Returns the earlier handlers of a request that still run, except those of detached calls."""
        return [each for each in self._stopping.get(request, ()) if not each.is_detached]

    def on_stopping(self, upstream: Upstream) -> None:
        def forget(_: object) -> None:
            same.remove(upstream)
            if not same:
                del self._stopping[upstream.request]

        same = self._stopping.setdefault(upstream.request, set())
        same.add(upstream)
        upstream.finished.add_done_callback(forget)

    def on_interrupted(self, upstream: Upstream) -> None:
        """Gives up a stream without ending it, so that the dispatcher requests it again (M-66)."""
        if not upstream.is_over:
            self._not_provided(upstream.route)
            self._upstreams.pop(upstream.route.line).stop()

    def on_ended(self, upstream: Upstream) -> None:
        line = upstream.route.line
        self._upstreams.pop(line).stop()
        self._ended.pop(line, None)
        self._ended[line] = upstream.route.generation
        if len(self._ended) > MAX_ENDED_LINES:
            del self._ended[next(iter(self._ended))]

    async def wait_for_credit(self) -> None:
        self._credit.clear()
        await self._credit.wait()

    def new_worker(self) -> Worker:
        if self._threads >= MAX_THREADS:
            text = f"the provider already runs {MAX_THREADS} blocking handlers"
            log.warning("%s: use an async handler for more streams", text)
            raise TrunklineError("LIMIT_EXCEEDED", text, retryable=True)
        self._threads += 1
        worker = Worker()
        worker.exited.add_done_callback(self._on_thread_exit)
        return worker

    def _on_thread_exit(self, _: object) -> None:
        self._threads -= 1


def _conflicts(one: range, other: range) -> bool:
    """Whether two ranges are equal or overlap partly. One range may lie inside another."""
    outer, inner = sorted((one, other), key=len, reverse=True)
    return one == other or (inner[0] in outer) != (inner[-1] in outer)


def _describe(codes: range) -> str:
    return f"service {codes.start}" if len(codes) == 1 else f"a service in {codes!r}"
