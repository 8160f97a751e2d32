"""Providers: runs one handler for each upstream subscription (PROTOCOL.md §7.4 and §26)."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterator
from time import monotonic
from typing import Any, TypeAlias

from . import _payloads as payloads
from ._content import FINAL, JSON, REMOVED, SNAPSHOT, SNAPSHOT_END, Content, Meta, encode_body, encode_meta
from ._errors import MAX_U32, TrunklineError, check_integer, log, shorten
from ._handlers import Handler
from ._messages import Gap, Live, Request, Response, SnapshotEnd, Stale
from ._protobuf import Payload
from ._requests import Turn
from ._session import Session, decode, size_of
from ._threads import Worker, call_anywhere
from ._wire import Frame, Route, Type, encode_message

# Number of ended lines that are remembered (M-69).
MAX_ENDED_LINES = 1024
# Most plain functions and generators that run at once, each in its own thread.
MAX_THREADS = 1024
MAX_REASON = 256
MAX_ERROR_MESSAGE = 900
# Time for the cleanup code of cancelled handlers when the client closes, in seconds.
CLEANUP_TIMEOUT = 5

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


class Upstream:
    """One upstream subscription, and the task that runs its handler."""

    def __init__(self, provider: "Provider", session: Session, route: Route, handler: Handler) -> None:
        self.route = route
        self.handler = handler
        self.is_accepted = False
        self.is_over = False
        self.task: asyncio.Task[None] | None = None
        self._provider = provider
        self._session = session
        self._turn = Turn()

    def send(self, kind: Type, payload: Payload | None = None) -> None:
        if not self.is_over:
            self._session.send(kind, payload, self.route)

    def _accept(self) -> None:
        if not self.is_accepted:
            self.is_accepted = True
            self.send(Type.ACCEPTED)

    def cancel(self) -> None:
        self.is_over = True
        if self.task is not None:
            self.task.cancel()

    async def serve(self, params: bytes) -> None:
        try:
            call = self.handler.bind(Request(self.route.code, params))
            if self.handler.is_async:
                await self._run(call, None)
            else:
                with contextlib.closing(self._provider.new_worker()) as worker:
                    await self._run(call, worker)
            self._end(Type.END, payloads.End("COMPLETED"))
        except TrunklineError as error:
            if self.is_accepted or error.code in ("BODY_INVALID", "META_INVALID", "MESSAGE_TOO_LARGE"):
                log.warning("the handler of service %d ended its stream: %s", self.route.code, error)
            self._fail(error)
        except (Exception, asyncio.CancelledError) as error:
            if isinstance(error, asyncio.CancelledError) and self.task is not None and self.task.cancelling():
                raise
            # Subscribers get no details, because the text of an exception can contain secrets.
            log.exception("the handler of service %d failed", self.route.code)
            self._fail(TrunklineError("HANDLER_FAILED", "the provider's handler raised an exception"))

    async def _run(self, call: Callable[[], object], worker: Worker | None) -> None:
        result = await call_anywhere(call, worker)
        if isinstance(result, AsyncIterable):
            await self._stream(result, _encode)
        elif isinstance(result, Iterator) and worker is not None:
            await self._stream(worker.iterate(result, _encode), None)
        elif isinstance(answer := _encode(result), Content):
            await self._respond(answer._replace(flags=answer.flags | FINAL))
        else:
            raise TypeError(f"a handler must yield {type(result).__name__} instead of returning it")

    async def _stream(self, values: AsyncIterable[Any], encode: Callable[[object], Output] | None) -> None:
        # The request is accepted when the generator first waits or yields, so an exception before that refuses it.
        asyncio.get_running_loop().call_soon(self._accept)
        try:
            async for value in values:
                output = value if encode is None else encode(value)
                if isinstance(output, Content):
                    await self._respond(output)
                else:
                    self._report(output)
                if self.is_over:
                    break
                if monotonic() > self._turn.ends_at:
                    await self._turn.next()
        finally:
            if isinstance(values, AsyncGenerator):
                await values.aclose()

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
        if isinstance(event, SnapshotEnd):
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
        code, message = shorten(str(error.code), 64), shorten(str(error.message), MAX_ERROR_MESSAGE)
        if self.is_accepted or error.exit is not None:
            self._end(Type.END, payloads.End(code, message, error.exit, error.retryable))
        else:
            self._end(Type.REFUSED, payloads.Refused(0, code, message, error.retryable))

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
        # The event loop keeps only weak references to tasks.
        self._tasks: set[asyncio.Task[None]] = set()
        self._credit = asyncio.Event()
        self._threads = 0

    # ---- Registration ----

    def register(self, handler: Handler) -> None:
        codes = handler.codes
        if len(codes) == 1:
            is_taken = self._find(codes.start) is not None
        else:
            is_taken = any(each.codes.start < codes.stop and codes.start < each.codes.stop for each in self._handlers())
        if is_taken:
            raise TrunklineError("HANDLER_EXISTS", f"{_describe(codes)} already has a handler")
        if len(codes) == 1:
            self._by_code[codes.start] = handler
        else:
            self._by_range.append(handler)
        self._offer(Type.OFFER, handler)

    def withdraw(self, codes: range) -> None:
        handler = self._find(codes.start)
        if handler is None or handler.codes != codes:
            raise TrunklineError("OPTION_INVALID", f"{_describe(codes)} has no handler")
        if self._by_code.pop(codes.start, None) is None:
            self._by_range.remove(handler)
        self._offer(Type.WITHDRAW, handler)
        for upstream in [each for each in self._upstreams.values() if each.handler is handler]:
            self._not_provided(upstream.route)
            self._upstreams.pop(upstream.route.line).cancel()

    def _handlers(self) -> list[Handler]:
        return [*self._by_code.values(), *self._by_range]

    def _find(self, code: int) -> Handler | None:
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

    async def wait_for_cleanup(self) -> None:
        if tasks := self._tasks - {asyncio.current_task()}:
            await asyncio.wait(tasks, timeout=CLEANUP_TIMEOUT)

    def on_frame(self, frame: Frame) -> None:
        """Handles REQUEST, PROBE and CANCEL (M-64 and M-67)."""
        route = frame.route._replace(sequence=0)
        current = self._upstreams.get(route.line)
        if current is not None and _is_newer(current.route.generation, route.generation):
            return
        if current is not None and (frame.type == Type.CANCEL or current.route.generation != route.generation):
            self._upstreams.pop(route.line).cancel()
            current = None
        if frame.type == Type.CANCEL:
            return
        current = current or self._start(route, frame)
        if current is not None and frame.type == Type.PROBE:
            current.send(Type.PROBE_REPLY)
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
        upstream = self._upstreams[route.line] = Upstream(self, self._session, route, handler)
        upstream.task = asyncio.create_task(upstream.serve(request.params), name=f"trunkline-service-{route.code}")
        self._tasks.add(upstream.task)
        upstream.task.add_done_callback(self._tasks.discard)
        return upstream

    # ---- Calls from upstream subscriptions ----

    def on_ended(self, upstream: Upstream) -> None:
        upstream.is_over = True
        line = upstream.route.line
        del self._upstreams[line]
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
        return Worker(self._on_thread_exit)

    def _on_thread_exit(self) -> None:
        self._threads -= 1


def _describe(codes: range) -> str:
    return f"service {codes.start}" if len(codes) == 1 else f"a service in {codes!r}"
