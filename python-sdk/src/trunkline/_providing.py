"""Providers: runs one handler for each upstream subscription (PROTOCOL.md §7.4 and §26)."""

import asyncio
import math

from . import _cancellation
from . import _payloads as payloads
from ._cleanups import Cleanups
from ._connection import ConnectOptions
from ._content import REMOVED
from ._errors import MAX_U32, TrunklineError, check_integer, check_seconds, log
from ._handlers import Handler
from ._messages import traced_request
from ._query_runs import RunLimit
from ._query_upstream import QueryUpstream, TableQueryUpstream, ValueQueryUpstream
from ._session import Session, decode
from ._stopping import Stopping
from ._table_upstream import TableUpstream
from ._threads import StartOrder, Worker
from ._trace import trace_of
from ._undeclared import check_strict_models
from ._upstream import NOT_STARTED, Upstream
from ._wire import Frame, Route, Type

# Number of ended lines that are remembered (M-69).
MAX_ENDED_LINES = 1024
# Most plain functions and generators that run at once, each in its own thread.
# @commonLimit Python handlers in threads | {count} per client | Rejected, as retryable
MAX_THREADS = 1024
# Default of the option `cleanup_timeout`.
# @limit Wait for a request's previous handler | {seconds} by default | A warning is logged, and the new handler
# starts.
CLEANUP_TIMEOUT = 4
# The `sequence` of a REQUEST or PROBE for a table (PROTOCOL.md §31.2), and of a CANCEL for a run that may hang (§32.1).
TABLE = DETACHED = 1
# Flags of a REQUEST or PROBE.
AUTHORIZER, CACHED = 8, 32


def code_range(code: int | range) -> range:
    if not isinstance(code, range):
        return range(check_integer("code", code, 1, MAX_U32), code + 1)
    if code.step != 1 or not 1 <= code.start < code.stop <= MAX_U32 + 1:
        raise TrunklineError("OPTION_INVALID", f"{code!r} is not a range of consecutive service codes")
    return code


def _is_newer(generation: int, other: int) -> bool:
    return 0 < (generation - other) % 2**32 < 2**31


def _kind_of(handler: Handler) -> type[Upstream]:
    if handler.query is not None:
        return ValueQueryUpstream if handler.query.key is None else TableQueryUpstream
    return TableUpstream if handler.takes_table else Upstream


class Provider:
    def __init__(self, options: ConnectOptions) -> None:
        timeout = options.get("cleanup_timeout", CLEANUP_TIMEOUT)
        seconds = math.inf if timeout in (None, math.inf) else check_seconds("cleanup_timeout", timeout)
        # Without the option, a request stays unanswered while its handler waits.
        self.cleanups = Cleanups(seconds, reports_stale="cleanup_timeout" in options)
        check_strict_models(options.get("strict_models"))
        self._session: Session | None = None
        self._by_code: dict[int, Handler] = {}
        self._by_range: list[Handler] = []
        self._upstreams: dict[int, Upstream] = {}
        # The last generation of each line that this provider has ended.
        self._ended: dict[int, int] = {}
        self._credit = asyncio.Event()
        self._threads = 0
        self._command_order = StartOrder()
        self._query_runs = RunLimit()
        self._authorizer_runs = RunLimit(is_for_authorizers=True)
        self.stopping: Stopping | None = None

    # ---- Registration ----

    def register(self, handler: Handler) -> None:
        if self.stopping is not None:
            raise TrunklineError("CLOSED", "the client is stopping")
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
            self._not_provided(upstream.refusal_route)
            self._remove(upstream).cancel()

    def stop(self) -> Stopping:
        self.stopping = Stopping(self._session, self._upstreams.values())
        return self.stopping

    def runs_caller(self) -> bool:
        """Whether the calling code is the handler of an open stream."""
        caller = _cancellation.current.get()
        return any(each.cancellation is caller for each in self._upstreams.values())

    def _handlers(self) -> list[Handler]:
        return [*self._by_code.values(), *self._by_range]

    def _find(self, code: int) -> Handler | None:
        """Returns the handler with the narrowest range that contains the code."""
        return self._by_code.get(code) or next((each for each in self._by_range if code in each.codes), None)

    def _offer(self, kind: Type, handler: Handler) -> None:
        if self._session is not None:
            first, last = handler.codes[0], handler.codes[-1]
            offer = payloads.Offer([first]) if first == last else payloads.Offer([], [first, last])
            # Any handler may call `user()`. No request precedes the first OFFER, so none can lack the declaration.
            offer.declared = kind == Type.OFFER
            if kind == Type.OFFER and handler.answers_calls:
                offer.calls = [first, last]
            self._session.send(kind, offer)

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
        if self.stopping is not None:
            self.stopping.end("the session with the dispatcher has ended")
        self._session = None
        for upstream in self._upstreams.values():
            upstream.cancel()
        self._upstreams.clear()
        self._ended.clear()

    def on_credit(self) -> None:
        self._credit.set()

    def on_frame(self, frame: Frame) -> None:
        """Handles REQUEST, PROBE and CANCEL (M-64 and M-67)."""
        route = frame.route if frame.route.sequence == 0 else frame.route._replace(sequence=0)
        current = self._upstreams.get(route.line)
        if current is not None and _is_newer(current.route.generation, route.generation):
            return
        if current is not None and (frame.type == Type.CANCEL or current.route.generation != route.generation):
            if frame.type == Type.CANCEL and frame.route.sequence == DETACHED:
                current.is_detached = True
            self._remove(current).cancel()
            current = None
        if frame.type == Type.CANCEL:
            return
        current = current or self._start(route, frame)
        if isinstance(current, QueryUpstream) and frame.type == Type.PROBE:
            # The reply accepts the request, so it must follow the declaration in the first step of the handler's task.
            asyncio.get_running_loop().call_soon(current.answer, Type.PROBE_REPLY)
        elif current is not None and frame.type == Type.PROBE:
            if not current.has_started and self.cleanups.is_delayed(current.request):
                # The reply alone would make the stream live.
                current.report_waiting()
            current.answer(Type.PROBE_REPLY)
        elif current is not None and current.is_accepted:
            current.send(Type.ACCEPTED)

    def on_query_frame(self, frame: Frame) -> None:
        """Handles OUTDATED and FLUSH."""
        upstream = self._upstreams.get(frame.route.line)
        if not isinstance(upstream, QueryUpstream) or upstream.route.generation != frame.route.generation:
            return
        if frame.type == Type.OUTDATED:
            upstream.schedule.on_outdated(frame.route.sequence)
        else:
            upstream.schedule.on_flush(frame.route.sequence)

    def _start(self, route: Route, frame: Frame) -> Upstream | None:
        if route.line in self._ended and not _is_newer(route.generation, self._ended[route.line]):
            return None
        request = decode(payloads.Upstream, frame)
        if request is None or self._session is None:
            return None
        if (handler := self._find(route.code)) is None:
            self._not_provided(route._replace(sequence=NOT_STARTED) if request.execution else route)
            return None
        upstream = self._upstreams[route.line] = _kind_of(handler)(
            self,
            self._session,
            route,
            traced_request(route.code, request.params, trace_of(request)),
            is_table=frame.route.sequence == TABLE,
            execution=request.execution or None,
        )
        upstream.is_per_user = request.declared.endswith(" per user")
        upstream.is_merged = bool(frame.flags & REMOVED)
        upstream.is_cached = bool(frame.flags & CACHED)
        upstream.is_authorizer = bool(frame.flags & AUTHORIZER)
        upstream.start(handler)
        return upstream

    # ---- Calls from upstream subscriptions ----

    def on_interrupted(self, upstream: Upstream) -> None:
        """Gives up a stream without ending it, so that the dispatcher requests it again (M-66)."""
        if not upstream.is_over:
            self._not_provided(upstream.refusal_route)
            self._remove(upstream).stop()

    def on_streaming(self, handler: Handler) -> None:
        """Corrects the offer of a function that has returned an iterator, whose stream may be endless."""
        if handler.answers_calls:
            handler.answers_calls = False
            if self.stopping is None and handler in self._handlers():
                self._offer(Type.OFFER, handler)

    def on_ended(self, upstream: Upstream) -> None:
        self._upstreams.pop(upstream.route.line).stop()
        self._remember_ended(upstream.route)

    def _remove(self, upstream: Upstream) -> Upstream:
        """Removes a stream that the dispatcher may request again, unless that would repeat a command."""
        if upstream.execution and upstream.has_started:
            self._remember_ended(upstream.route)
        return self._upstreams.pop(upstream.route.line)

    def _remember_ended(self, route: Route) -> None:
        self._ended.pop(route.line, None)
        self._ended[route.line] = route.generation
        if len(self._ended) > MAX_ENDED_LINES:
            del self._ended[next(iter(self._ended))]

    async def wait_for_credit(self) -> None:
        self._credit.clear()
        await self._credit.wait()

    def run_limit(self, *, is_authorizer: bool) -> RunLimit:
        """Authorizers have their own limit, because subscriptions pause if a decision waits behind slow queries."""
        return self._authorizer_runs if is_authorizer else self._query_runs

    def new_worker(self, *, in_order: bool) -> Worker:
        if self._threads >= MAX_THREADS:
            text = f"the provider already runs {MAX_THREADS} blocking handlers"
            log.warning("%s: use an async handler for more streams", text)
            raise TrunklineError("LIMIT_EXCEEDED", text, retryable=True)
        self._threads += 1
        worker = Worker(self._command_order if in_order else None)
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
