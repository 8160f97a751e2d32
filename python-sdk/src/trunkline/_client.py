"""The asyncio client."""

import asyncio
import contextvars
import dataclasses
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from typing import Any, Self, TypeVar, Unpack, overload

from . import _payloads as payloads
from ._calls import Call
from ._commands import Command
from ._connection import Connection, ConnectionState, ConnectOptions
from ._consuming import Consumer, QueueMessage, check_handler
from ._deadlines import Deadlines
from ._deliveries import ConsumeOptions, Deliveries
from ._errors import TrunklineError, check_keywords, check_listener, check_timeout, log, timed_out, warn_once
from ._handlers import DEFAULT_RERUN, Handler, QueryOptions, query_options
from ._invalidating import Invalidator, report_failure
from ._listeners import Listeners
from ._messages import Message, Publication
from ._owner import Owner
from ._provided_table import KeyOf
from ._providing import Provider, code_range
from ._publishing import DEFAULT_TIMEOUT, Publisher, PublishOptions, encode_publication
from ._pushing import PUSH_TIMEOUT, Push, Pusher, PushOptions, PushResult
from ._queues import Queues
from ._requests import RequestTable
from ._session import Session, decode
from ._stopping import Stopping
from ._subscribing import Stream, SubscribeOptions, Subscription
from ._table_state import TableOptions, TableState
from ._tables import Table
from ._thread_pool import end_idle_threads
from ._threads import OptionalWait
from ._wire import NO_SERVICE, Frame, Run, Type

Function = TypeVar("Function", bound=Callable[..., object])
V = TypeVar("V")

DEFAULT_REQUEST_TIMEOUT = 30
# Seconds for which `close` waits for listeners and for the cleanup of handlers.
# @limit Wait in `close` for a cancelled task, a cancellation callback or a closing generator | {seconds} | `close`
# returns.
CLEANUP_TIMEOUT = 5
_PROVIDER_TYPES = frozenset([Type.REQUEST, Type.PROBE, Type.CANCEL])


class Router:
    """Passes the events of the connection to the subscriber, provider and publisher parts of a client."""

    def __init__(self, options: ConnectOptions, *, blocking: bool) -> None:
        self.owner = Owner()
        self.listeners = Listeners(in_threads=blocking)
        self.state: ConnectionState = "disconnected"
        self._on_state = check_listener("on_state", options.get("on_state"))
        self._on_waiting = check_listener("on_waiting", options.get("on_waiting"))
        self.requests = RequestTable(self.owner, self.listeners, self.on_waiting)
        self.tables: set[TableState] = set()
        self.provider = Provider(options)
        self.publisher = Publisher()
        self.pusher = Pusher()
        self.invalidator = Invalidator()
        self.closed = asyncio.Event()
        self.failure: TrunklineError | None = None

    def _set_state(self, state: ConnectionState, reason: TrunklineError | None) -> None:
        if self.state != "closed":
            self.state = state
            self.listeners.call(self._on_state, state, reason)

    def on_waiting(self, code: int, reason: str) -> None:
        self.listeners.call(self._on_waiting, code, reason)

    def on_open(self, session: Session) -> None:
        self._set_state("connected", None)
        self.invalidator.on_open(session)
        self.provider.on_open(session)
        self.requests.on_open(session)
        self.publisher.on_open(session)
        self.pusher.on_open(session)

    def on_credit(self) -> None:
        self.provider.on_credit()
        # Responses get the credit first, so that a backlog of publishes cannot stall live streams.
        asyncio.get_running_loop().call_soon(self.publisher.on_credit)

    def on_lost(self, reason: TrunklineError) -> None:
        self._set_state("disconnected", reason)
        self.provider.on_lost()
        self.publisher.on_lost()
        self.pusher.on_lost(reason)
        self.invalidator.on_lost()
        self.requests.on_lost(reason.message or reason.code)

    def on_failed(self, reason: TrunklineError) -> None:
        self.close(reason)

    def on_user_changed(self, reason: TrunklineError) -> None:
        for table in self.tables:
            table.empty()
        self.requests.discard()
        self.close(reason)

    def close(self, failure: TrunklineError | None) -> None:
        if not self.closed.is_set():
            self._set_state("closed", failure)
            self.failure = failure
            self.closed.set()
            for table in list(self.tables):
                table.finish(failure, "the client was closed")
            self.requests.close(failure)
            self.provider.on_lost()
            reason = failure or TrunklineError._of_call("CLOSED", "the client was closed")
            self.publisher.close(reason)
            self.pusher.close(reason)
            self.invalidator.close()

    def on_message(self, item: Frame | Run) -> None:
        if isinstance(item, Run):
            self.requests.on_run(item)
        elif item.type == Type.ACCEPTED:
            self.requests.on_frame(item)
        elif item.type in _PROVIDER_TYPES:
            self.provider.on_frame(item)
        elif item.type in (Type.OUTDATED, Type.FLUSH):
            self.provider.on_query_frame(item)
        elif item.type == Type.INVALIDATED:
            self.invalidator.on_invalidated(item)
        elif item.type == Type.WITHDRAW and self.provider.stopping is not None:
            self.provider.stopping.on_report(item)
        elif item.type == Type.SYNC and self.requests.session is not None:
            self.requests.session.send(Type.SYNC, None, item.route)
        elif item.type == Type.PUBLISHED and (published := decode(payloads.Published, item)):
            self.publisher.on_published(item.route.code, published)
        elif item.type == Type.PUSHED:
            self.pusher.on_pushed(item)
        elif item.type == Type.AGAIN and (again := decode(payloads.Again, item)):
            if again.request == 0:
                self.publisher.on_again(item.route)
            else:
                self.requests.on_again(again.request)
        elif item.type == Type.NOTICE and item.route.code == NO_SERVICE and (notice := decode(payloads.Notice, item)):
            if notice.code == "TIMEOUT":
                warn_once(notice.message)
            elif notice.code:
                log.warning("%s: %s", notice.code, notice.message)
            else:
                log.info("%s", notice.message)
        else:
            self.requests.on_frame(item)


class Client:
    """A connection that subscribes, provides, publishes and consumes. Create one with `trunkline.connect`.

    The client reconnects until it is closed. Use it only from the event loop in which it was created.
    """

    def __init__(self, address: str | Sequence[str], options: ConnectOptions, *, blocking: bool = False) -> None:
        self._router = Router(options, blocking=blocking)
        self._connection = Connection(self._router, address, options)
        self._owner = self._router.owner
        self._deadlines = Deadlines()
        self._stop_task: asyncio.Task[None] | None = None

    @property
    def state(self) -> ConnectionState:
        """`connected`, `disconnected` while the client reconnects, or `closed`."""
        return self._router.state

    @property
    def queues(self) -> Queues:
        """Declares, inspects and changes the dispatcher's queues."""
        return Queues(self.request)

    @property
    def address(self) -> str | None:
        """The address of the current session, or `None` while the client is disconnected."""
        return self._connection.address

    def _check_open(self) -> None:
        self._owner.check()
        if self._router.closed.is_set():
            raise self._router.failure or TrunklineError._of_call("CLOSED", "the client was closed")

    def subscribe(self, code: int, params: object = None, **options: Unpack[SubscribeOptions]) -> Subscription:
        """Subscribes to a service. Subscriptions with equal `code` and `params` share one stream at the provider.

        `None` means no params, `bytes` are sent unchanged, and other values as canonical JSON, in which 1.0 equals 1.
        """
        return Subscription(self._open_stream(code, params, options))

    def _open_stream(self, code: int, params: object, options: SubscribeOptions) -> Stream:
        self._check_open()
        stream = Stream(self._router.requests, code, params, options)
        self._router.requests.add(stream)
        return stream

    @overload
    def table(
        self, code: int, params: object = None, *, decode: Callable[[Message], V], **options: Unpack[TableOptions]
    ) -> Table[V]: ...
    @overload
    def table(self, code: int, params: object = None, **options: Unpack[TableOptions]) -> Table[Any]: ...
    def table(
        self,
        code: int,
        params: object = None,
        *,
        decode: Callable[[Message], object] | None = None,
        **options: Unpack[TableOptions],
    ) -> Table[Any]:
        """Returns a mapping from each key of a stream to its latest value, which loads in the background.

        The service needs `"keep": "lastPerKey"`. `decode` converts a message to its value, by default with `json()`.
        It runs in the event loop and must not block. If it raises, the table omits the key and is `stale` until the
        key is replaced or deleted, and a stream that completes meanwhile ends the table with BODY_INVALID.

        An unchanged value keeps its identity through a reload if it consists of built-in types and models.
        """
        return Table(self._open_table(code, params, decode, options))

    def _open_table(
        self, code: int, params: object, decode: Callable[[Message], object] | None, options: TableOptions
    ) -> TableState:
        self._check_open()
        state = TableState(self._router.requests, code, params, decode, options)
        state.subscribe()
        if not state.is_ended:
            self._router.tables.add(state)
            state.on_finished = self._router.tables.remove
        return state

    async def request(
        self,
        code: int,
        params: object = None,
        *,
        timeout: float | None = DEFAULT_REQUEST_TIMEOUT,
        execution: str | None = None,
        trace: Mapping[str, str | None] | None = None,
    ) -> Message:
        """Returns the final response of a service. Raises TIMEOUT after `timeout` seconds.

        The answer comes from a run that began after the call, unless the service has `cache` or the call repeats that
        run's `execution` key. The handler receives the W3C `traceparent` and `tracestate` in `trace` if this call
        starts its run.
        """
        timeout = check_timeout(timeout)
        self._check_open()
        left = timeout
        while True:
            call = Call(self._router.requests, code, params, execution, trace)
            deadline = 0 if left is None else self._deadlines.add(left, call.settle)
            try:
                self._router.requests.add(call)
                await call.settled
                if not call.is_ended:
                    call.report_timeout()
                    cause = self._connection.problem if self.address is None else call.explain_delay()
                    raise timed_out(f"no final response within {timeout} s: {cause}")
                if (response := call.result()) is not None:
                    return response
            except TrunklineError:
                self._check_open()
                raise
            finally:
                if left is not None:
                    self._deadlines.remove(left, call.settle)
                call.close()
            self._check_open()
            left = None if left is None else deadline - self._owner.loop.time()

    async def _run_command(self, attempt: Command, timeout: float | None) -> Message:
        self._check_open()
        return await attempt.run(check_timeout(timeout), lambda: self._connection.problem)

    async def _push(self, event: Push, timeout: float | None) -> PushResult:
        self._check_open()
        return await self._router.pusher.push(event, check_timeout(timeout))

    def provide(self, code: int | range, *, raw: bool = False) -> Callable[[Function], Function]:
        """Returns a decorator that registers the handler of a service code, or of a range of codes.

        The handler runs once for each distinct request, and is cancelled when the last subscriber leaves. A generator
        yields a stream of responses, and any other function returns one response. The params arrive as keyword
        arguments, or with `raw` as one `Request`. Functions and generators that are not async run in threads.

        A generator's return value is ignored, and an annotation that cannot be resolved is skipped, both with a log
        line. A `float` parameter may receive an `int`. Of several ranges, the narrowest wins. If a generator's own
        call of the SDK gets a final refusal, subscribers receive REFUSED without its text.

        A model's validator that receives the raw params can rename or remove one, and then runs a second time. In a
        response, a dictionary's `SecretStr` fields are masked, but a model's serializers run only for its instances.
        """
        return self._registrar(code_range(code), raw=raw, takes_table=False)

    def provide_table(self, code: int | range, *, raw: bool = False) -> Callable[[Function], Function]:
        """Like `provide`, for a service with `"keep": "lastPerKey"`.

        The handler receives a `ProvidedTable` before its params. The table stays open after the handler has returned,
        and a returned function is called for cleanup. After an exception, the handler is called again with backoff,
        unless it is a `TrunklineError` with the code REFUSED, PARAMS_INVALID or FORBIDDEN that is not retryable.
        """
        return self._registrar(code_range(code), raw=raw, takes_table=True)

    def provide_query(
        self,
        code: int | range,
        *,
        key: KeyOf = None,
        rerun: float | None = DEFAULT_RERUN,
        raw: bool = False,
    ) -> Callable[[Function], Function]:
        """Like `provide`, for a function that returns a value, or with `key`, all rows of a table.

        It runs for the first subscriber, after each `invalidate`, and within `rerun` seconds of its last run, unless
        that is `None`. Only the differences are sent. After an exception or 20 seconds, the stream is stale and the
        function is called again with backoff. Refusals work as for `provide_table`.

        A run that takes too long is cancelled, or in a thread, has `cancellation()` set.
        """
        return self._registrar(code_range(code), raw=raw, takes_table=False, query=query_options(key, rerun))

    async def invalidate(self, code: int, params: object = None) -> bool:
        """Announces a change, so that a service's queries run again, its cache is cleared and its source polls.

        Call it after the commit. A request is spared only if it has another value for one of the given `params`.
        Returns whether every dispatcher has confirmed. A failure is logged instead of raised. After a second without
        a confirmation, the call returns `False`, and the client keeps trying until it closes.
        """
        self._owner.check()
        if self._router.closed.is_set():
            report_failure(code, "the client was closed")
            return False
        return await self._router.invalidator.invalidate(code, params)

    def _registrar(
        self, codes: range, *, raw: bool, takes_table: bool, query: QueryOptions | None = None
    ) -> Callable[[Function], Function]:
        def register(function: Function) -> Function:
            self._check_open()
            self._router.provider.register(Handler(codes, function, raw=raw, takes_table=takes_table, query=query))
            return function

        return register

    def withdraw(self, code: int | range) -> None:
        """Removes the handler that was registered for `code`. Its streams move to another provider or become stale."""
        self._check_open()
        self._router.provider.withdraw(code_range(code))

    async def publish(
        self, code: int, body: object, *, timeout: float | None = DEFAULT_TIMEOUT, **options: Unpack[PublishOptions]
    ) -> int:
        """Stores a message in a queue, and returns its sequence number.

        The message is resent after a reconnect and stored once. A call that times out may have stored it.
        """
        self._check_open()
        check_keywords("publish", options, PublishOptions)
        message = (
            dataclasses.replace(body, **options) if isinstance(body, Publication) else Publication(body, **options)
        )
        return await self._router.publisher.publish(code, encode_publication(message), check_timeout(timeout))

    async def publish_many(
        self, code: int, messages: Iterable[object], *, timeout: float | None = DEFAULT_TIMEOUT
    ) -> list[int]:
        """Stores bodies or `Publication` objects in order, and returns their sequence numbers.

        Raises `PublishManyError` if any message is not confirmed.
        """
        self._check_open()
        return await self._router.publisher.publish_many(code, messages, check_timeout(timeout))

    def consumer(self, code: int, **options: Unpack[ConsumeOptions]) -> Consumer:
        """Opens a consumer of a queue, for explicit acknowledgements or a graceful shutdown."""
        return Consumer(self._open_deliveries(code, options))

    def _open_deliveries(self, code: int, options: ConsumeOptions) -> Deliveries:
        self._check_open()
        source = Deliveries(self._router.requests, code, options)
        self._router.requests.add(source)
        return source

    async def consume(
        self, code: int, handler: Callable[[QueueMessage], object], **options: Unpack[ConsumeOptions]
    ) -> None:
        """Calls `handler` for each message of a queue, until the call is cancelled or the client is closed.

        A return acknowledges the message, and an exception rejects it. A plain function runs in a thread.
        """
        check_handler(handler)
        await self.consumer(code, **options).run(handler)

    async def serve_forever(self) -> None:
        """Waits until the client is closed. Raises the error if the dispatcher ends the client for good."""
        self._owner.check()
        await self._router.closed.wait()
        if self._router.failure is not None:
            raise self._router.failure

    def stop(self, *, timeout: float | None = None) -> Any:
        """Shuts down gracefully: takes no new requests, answers the running calls, and then closes the client.

        A call runs until its deadline, or without one while a caller waits, unless you give a `timeout`.
        Calls that outlast `timeout` seconds are cut off and logged, and may run again. Awaiting the result is optional,
        so the method suits `loop.add_signal_handler`. It waits for the close, except in one of the client's handlers.
        """
        timeout = check_timeout(timeout)
        if not self._owner.is_gone:
            self._owner.check()
            if self._stop_task is None:
                closing = self._close_after(self._router.provider.stop(), timeout)
                # In a handler's context, `close` would not wait for that handler's cleanup.
                self._stop_task = self._owner.loop.create_task(closing, context=contextvars.Context())
                # A handler of `signal.signal` runs while the loop sleeps.
                self._owner.loop.call_soon_threadsafe(lambda: None)
        return OptionalWait(self._stopped)

    async def _close_after(self, stopping: Stopping, timeout: float | None) -> None:
        await stopping.wait(timeout)
        # The warning cannot wait for the acknowledgements, because the event loop may be gone by then.
        for reader in self._router.requests.readers:
            if isinstance(reader, Deliveries):
                reader.warn_of_unsettled()
        await self.close()

    async def _stopped(self) -> None:
        if self._stop_task is not None and not self._router.provider.runs_caller():
            await asyncio.shield(self._stop_task)

    async def close(self) -> None:
        """Ends all subscriptions, consumers and handlers, and disconnects."""
        if not self._owner.is_gone:
            self._owner.check()
            self._router.close(None)
            # A handler that closes its own client has just been cancelled, so the rest must not depend on this task.
            await asyncio.shield(self._connection.close())
            if running := self._router.provider.cleanups.closing(CLEANUP_TIMEOUT) + self._router.listeners.running():
                await asyncio.wait(running, timeout=CLEANUP_TIMEOUT)
            end_idle_threads(self._owner.loop)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


async def command(
    client: Client,
    code: int,
    params: object = None,
    *,
    timeout: float | None = DEFAULT_REQUEST_TIMEOUT,
    execution: str | None = None,
    trace: Mapping[str, str | None] | None = None,
) -> Message:
    """Runs a command of a service with `"serves": "commands"` at most once, and returns its answer.

    A retryable error means that the command has not started, and OUTCOME_UNKNOWN that it may have, as when `timeout`
    seconds pass after it was sent. It may also run after a cancellation. `execution` is its key, by default a UUID.
    After the answer, the call waits up to 2 seconds until the client's open queries show the command's effect.

    OUTCOME_UNKNOWN is no `TimeoutError`. OPTION_INVALID means that the service does not serve commands. Python can
    switch threads before the first statement of a `def` handler, and cannot interrupt it at the deadline.
    """
    if not isinstance(client, Client):
        text = "the client must be from trunkline.connect: use trunkline.sync.command for a blocking one"
        raise TrunklineError._of_call("OPTION_INVALID", text)
    return await client._run_command(Command(client._router.requests, code, params, execution, trace), timeout)


async def push(
    client: Client,
    code: int,
    body: object,
    *,
    params: object = None,
    user: str | None = None,
    timeout: float | None = PUSH_TIMEOUT,
    **options: Unpack[PushOptions],
) -> PushResult:
    """Sends an event to the subscribers of a service with `"push": true` that have these `params`.

    `user` names the recipient of a per-user service. The dispatcher then refuses the event if it lacks `perUser`.

    The event is never sent twice. After TIMEOUT, DISCONNECTED or a cancellation, it may have been delivered, unless the
    error says that it was not sent. Concurrent pushes to one stream keep the order in which they start.
    """
    if not isinstance(client, Client):
        text = "the client must be from trunkline.connect: use trunkline.sync.push for a blocking one"
        raise TrunklineError._of_call("OPTION_INVALID", text)
    return await client._push(Push(code, body, params, user, options), timeout)


class Connecting:
    """The result of `connect`. Use it in `async with`, or await it and close the client yourself."""

    def __init__(self, client: Client) -> None:
        self._client = client

    def __await__(self) -> Generator[Any, None, Client]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Client:
        self._client._owner.adopt()
        try:
            await self._client._connection.open()
        except BaseException:
            await self._client.close()
            raise
        return self._client

    async def __aexit__(self, *_: object) -> None:
        await self._client.close()


def connect(address: str | Sequence[str], **options: Unpack[ConnectOptions]) -> Connecting:
    """Connects to a dispatcher, or to the first of several addresses that answers.

    An address has the form `tcp://HOST:PORT`, `ipc://PATH`, `ws://HOST:PORT/PATH` or `wss://HOST:PORT/PATH`.
    The default path is `/trunkline`. Listeners are plain or async functions, and run one at a time, in order: in the
    event loop, or for a blocking client's plain functions, in a thread. Their exceptions are logged.
    """
    return Connecting(Client(address, options))
