"""The blocking API. It has the same names as the asyncio API, and a client can be shared between threads."""

import atexit
import contextlib
import functools
import inspect
import os
import threading
import weakref
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence, Sized
from typing import Any, Self, TypeVar, Unpack, overload

from . import _cancellation, _client, _gevent
from ._commands import Command
from ._connection import ConnectionState, ConnectOptions
from ._consuming import DeliveredMessage, check_handler, check_result, log_failure, run_handlers
from ._deliveries import ConsumeOptions, Deliveries, Delivery, extend_settlement, nack_settlement
from ._errors import TrunklineError, check_timeout, is_async
from ._handlers import DEFAULT_RERUN
from ._invalidating import report_failure
from ._iteration import Iteration
from ._loop_thread import LoopStoppedError, LoopThread
from ._messages import Event, Message
from ._provided_table import KeyOf
from ._publishing import DEFAULT_TIMEOUT, PublishOptions, check_messages
from ._pushing import PUSH_TIMEOUT, Push, PushOptions, PushResult
from ._queues import BlockingQueues as Queues
from ._requests import Reader
from ._settlements import ACK, Settlement
from ._subscribing import Stream, SubscribeOptions, SubscriptionInfo, deadline_of
from ._table_state import TableOptions, TableState
from ._tables import TableView

__all__ = ["Client", "Consumer", "QueueMessage", "Queues", "Subscription", "Table", "command", "connect", "push"]

V = TypeVar("V")


def _close(loop: LoopThread, close: Callable[[], None]) -> None:
    if os.getpid() == loop.pid:
        with contextlib.suppress(LoopStoppedError):
            loop.call(close)


def _end_with(handle: object, loop: LoopThread, reader: Reader) -> None:
    """Ends the request with its last reference, which `for message in client.subscribe(...)` drops at `break`."""
    if reader.loops == 0:
        reader.loops = 1
        weakref.finalize(handle, loop.post, reader.abandon)


class Subscription(SubscriptionInfo):
    """An iterator over the responses of a service. Leaving `with` unsubscribes.

    An iterated subscription also ends with its last reference.

    The iteration stops when the stream completes, and raises `TrunklineError` if the stream is refused or fails.
    """

    def __init__(self, loop: LoopThread, stream: Stream) -> None:
        super().__init__(stream)
        self._loop = loop

    def accepted(self, timeout: float | None = None) -> None:
        """Waits until a provider has accepted the request."""
        self._loop.wait(lambda: self._stream.wait_accepted(check_timeout(timeout)))

    def _next_event(self, deadline: float | None = None) -> Event | None:
        # Events cross to this thread in batches, because one crossing takes as long as receiving 40 messages.
        while True:
            try:
                return self._stream.ready.popleft()
            except IndexError:
                pass
            if not self._fill(deadline):
                return None

    def _fill(self, deadline: float | None) -> bool:
        try:
            return self._loop.read(lambda: self._stream.fill(deadline))
        except LoopStoppedError:
            return False

    def _next_message(self, deadline: float | None) -> Message | None:
        while (event := self._next_event(deadline)) is not None:
            if isinstance(event, Message):
                return event
            self._stream.skip(event)
        return None

    def __iter__(self) -> Self:
        _end_with(self, self._loop, self._stream)
        return self

    def __next__(self) -> Message:
        if (message := self._next_message(None)) is None:
            raise StopIteration
        return message

    def receive(self, timeout: float | None = None) -> Message:
        """Returns the next message. Raises TIMEOUT, or NOT_SUBSCRIBED if the stream has completed."""
        if (message := self._next_message(deadline_of(timeout))) is None:
            raise TrunklineError._of_call("NOT_SUBSCRIBED", "the subscription has ended")
        return message

    def events(self) -> Iterator[Event]:
        """Iterates over messages, status changes, gaps and the end of the snapshot, in the order of their arrival.

        The last event is the status `ended`, after which the iteration stops or raises the subscription's error.
        """
        _end_with(self, self._loop, self._stream)
        return iter(self._next_event_or_end, None)

    def _next_event_or_end(self) -> Event | None:
        try:
            return self._next_event() or self._stream.take_end()
        except TrunklineError as error:
            return self._stream.take_end(error)

    def close(self) -> None:
        """Unsubscribes and discards the unread messages."""
        _close(self._loop, self._stream.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Table(TableView[V]):
    """A read-only mapping from each key of a stream to its latest value. Leaving `with` unsubscribes.

    After a gap, a reconnect or a provider restart, the table keeps its contents and is `stale` until the new state is
    complete.
    """

    def __init__(self, loop: LoopThread, state: TableState) -> None:
        super().__init__(state)
        self._loop = loop

    def ready(self, timeout: float | None = None) -> None:
        """Waits until the table is `live` or its stream has completed. Raises TIMEOUT, CLOSED or the table's error."""
        self._loop.read(lambda: self._state.wait_ready(check_timeout(timeout)))

    def changes(self) -> Iterator[frozenset[str]]:
        """Yields the current keys, and then the keys that were set or deleted since the previous step.

        The set is empty if only the status has changed. The iteration ends with the table, and raises its error.
        """
        try:
            watcher = self._loop.call(self._state.watch)
        except LoopStoppedError:
            return
        try:
            yield from iter(lambda: self._loop.read(lambda: self._state.next_change(watcher)), None)
        except LoopStoppedError:
            # The client was closed while the application processed the previous step.
            if watcher.keys or watcher.status != self._state.status:
                yield frozenset(watcher.keys)

    def close(self) -> None:
        """Unsubscribes. The table keeps its last contents."""
        _close(self._loop, lambda: self._state.finish(None))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class QueueMessage(DeliveredMessage):
    """A message from a queue. It is redelivered unless it is acknowledged.

    The methods raise NOT_HELD if the message has returned to the queue or is already settled, and DISCONNECTED if the
    session ends before the dispatcher has replied. Only `ack` still succeeds after the acknowledgement timeout.
    """

    __slots__ = ("_aborted", "_loop")

    def __init__(self, loop: LoopThread, source: Deliveries, delivery: Delivery) -> None:
        super().__init__(source, delivery)
        self._loop = loop

    @property
    def aborted(self) -> threading.Event:
        """Is set if the message returns to the queue before it is settled, as at its acknowledgement timeout."""
        if not hasattr(self, "_aborted"):
            self._aborted = threading.Event()
            self._delivery.watch(self._aborted.set)
        return self._aborted

    def _settle(self, settlement: Settlement) -> None:
        self._loop.wait(lambda: self._source.settle(self._delivery, settlement))

    def ack(self) -> None:
        """Acknowledges the message, and waits until the acknowledgement is stored."""
        self._settle(ACK)

    def nack(self, *, delay: float | None = None, reason: str = "", permanent: bool = False) -> None:
        """Rejects the message. It is redelivered after `delay` seconds, by default as the queue's `retry` specifies.

        With `permanent`, it becomes a dead letter at once.
        """
        self._settle(nack_settlement(delay, reason, permanent))

    def extend(self, seconds: float | None = None) -> None:
        """Restarts the acknowledgement timeout, by default with the queue's `ackTimeout`."""
        self._settle(extend_settlement("seconds", seconds))


class Consumer:
    """Reads a queue with `run` or with `for`. Leaving `with` returns the unsettled messages to the group.

    A loop must call `ack` or `nack` on each message. Leaving the loop rejects its current message if that is unsettled.
    Inside `with`, the message can be settled until the next loop starts.
    """

    def __init__(self, loop: LoopThread, source: Deliveries) -> None:
        self._loop = loop
        self._source = source
        self._in_block = False

    @property
    def code(self) -> int:
        return self._source.code

    def accepted(self, timeout: float | None = None) -> None:
        """Waits until the dispatcher has accepted the consumer and stored its group."""
        self._loop.wait(lambda: self._source.wait_accepted(check_timeout(timeout)))

    def run(self, handler: Callable[[QueueMessage], object]) -> None:
        """Calls `handler` for each message until the consumer is stopped or closed.

        A return acknowledges the message, and an exception rejects it. The handler runs in the calling thread, unless
        `concurrency` is greater than 1. There, SystemExit and KeyboardInterrupt end the call and return the message.
        """
        loop, source = self._loop, self._source

        def handle(delivery: Delivery) -> None:
            _call_blocking(handler, QueueMessage(loop, source, delivery))

        try:
            _check_blocking(handler)
            if source.concurrency > 1:
                with contextlib.suppress(LoopStoppedError):
                    loop.wait(lambda: run_handlers(source, handle, in_loop=False))
                return
            source.has_handler = True
            delivery = self._take(source.take)
            while delivery is not None:
                try:
                    handle(delivery)
                except (KeyboardInterrupt, SystemExit):
                    # The handler runs in the caller's thread, so these requests to stop belong to the caller.
                    raise
                except BaseException as error:
                    log_failure(source, delivery, error)
                    advance = functools.partial(_advance, source, delivery, error)
                else:
                    advance = functools.partial(_advance, source, delivery, None)
                delivery = self._take(source.take, advance)
        finally:
            self.close()

    def stop(self) -> None:
        """Starts a graceful shutdown: prefetched messages return to the group, and those in progress can be settled.

        Any thread or signal handler may call this method.
        """
        self._loop.post(self._source.stop)

    def _take(
        self, read: Callable[[], Awaitable[Delivery | None]], at_once: Callable[[], Delivery | None] | None = None
    ) -> Delivery | None:
        try:
            return self._loop.read(read, at_once)
        except LoopStoppedError:
            return None

    def receive(self, timeout: float | None = None) -> QueueMessage:
        """Returns the next message. Raises TIMEOUT, or NOT_SUBSCRIBED if the consumer has been stopped or closed."""
        deadline = deadline_of(timeout)
        return QueueMessage(self._loop, self._source, self._loop.read(lambda: self._source.receive(deadline)))

    def fetch(self, count: int, timeout: float | None = None) -> list[QueueMessage]:
        """Returns up to `count` messages as soon as there is one, or an empty list after `timeout` seconds."""
        deadline = deadline_of(timeout)
        batch = self._loop.read(lambda: self._source.fetch(count, deadline))
        return [QueueMessage(self._loop, self._source, each) for each in batch]

    def __iter__(self) -> Iterator[QueueMessage]:
        _end_with(self, self._loop, self._source)
        return _ConsumerLoop(self)

    def __next__(self) -> QueueMessage:
        return self._next(self._source.take)

    def _next(self, read: Callable[[], Awaitable[Delivery | None]]) -> QueueMessage:
        if (delivery := self._take(read)) is None:
            raise StopIteration
        return QueueMessage(self._loop, self._source, delivery)

    def close(self) -> None:
        """Sends the pending acknowledgements, and returns all other messages to the group."""
        _close(self._loop, self._source.close)

    def __enter__(self) -> Self:
        self._in_block = True
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _advance(source: Deliveries, delivery: Delivery, error: BaseException | None) -> Delivery | None:
    """Settles a job, and takes a prefetched one unless the caller is a provider's handler whose stream has ended."""
    if (handler := _cancellation.current.get()) is None or not handler.is_set():
        return source.conclude_and_take(delivery, error)
    source.conclude(delivery, error)
    return None


class _ConsumerLoop:
    """The iterator of one `for`. Python has no hook for `break` or an exception, but releases the iterator at once."""

    def __init__(self, consumer: Consumer) -> None:
        self._consumer = consumer
        self._iteration = Iteration(consumer._source, in_block=consumer._in_block)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> QueueMessage:
        return self._consumer._next(self._iteration.next)

    def __del__(self) -> None:
        self._iteration.leave()


_ASYNC_HANDLER = "the blocking API needs a plain function as the handler: use trunkline.connect for an async function"


def _check_blocking(handler: Callable[..., object]) -> None:
    check_handler(handler)
    if is_async(handler):
        raise TrunklineError._of_call("OPTION_INVALID", _ASYNC_HANDLER)


def _call_blocking(handler: Callable[[QueueMessage], object], message: QueueMessage) -> None:
    check_result(result := handler(message))
    if result is not None and inspect.isawaitable(result):
        raise TrunklineError._of_call("OPTION_INVALID", _ASYNC_HANDLER)


class Client:
    """A connection that subscribes, provides, publishes and consumes. Create one with `trunkline.sync.connect`."""

    def __init__(self, loop: LoopThread, client: _client.Client) -> None:
        self._loop = loop
        self._client = client
        # Sends the last acknowledgements and BYE if the program exits without closing the client.
        atexit.register(self.close)

    @property
    def address(self) -> str | None:
        """The address of the current session, or `None` while the client is disconnected."""
        return self._client.address

    @property
    def state(self) -> ConnectionState:
        """`connected`, `disconnected` while the client reconnects, or `closed`."""
        return self._client.state

    @property
    def queues(self) -> Queues:
        """Declares, inspects and changes the dispatcher's queues."""
        return Queues(self._loop, self._client.queues)

    def subscribe(self, code: int, params: object = None, **options: Unpack[SubscribeOptions]) -> Subscription:
        """Subscribes to a service. Subscriptions with equal `code` and `params` share one stream at the provider."""
        return Subscription(self._loop, self._loop.call(lambda: self._client._open_stream(code, params, options)))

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
        """
        opened = self._loop.call(lambda: self._client._open_table(code, params, decode, options))
        return Table(self._loop, opened)

    def request(
        self,
        code: int,
        params: object = None,
        *,
        timeout: float | None = _client.DEFAULT_REQUEST_TIMEOUT,
        execution: str | None = None,
        trace: Mapping[str, str | None] | None = None,
    ) -> Message:
        """Returns the final response of a service. Raises TIMEOUT after `timeout` seconds.

        The answer comes from a run that began after the call, unless the service has `cache` or the call repeats that
        run's `execution` key. The handler receives the W3C `traceparent` and `tracestate` in `trace` if this call
        starts its run.
        """
        return self._loop.wait(
            lambda: self._client.request(code, params, timeout=timeout, execution=execution, trace=trace)
        )

    def provide(self, code: int | range, *, raw: bool = False) -> Callable[[_client.Function], _client.Function]:
        """Returns a decorator that registers the handler of a service code, or of a range of codes.

        The handler runs in a thread, once for each distinct request. A generator yields a stream of responses, and any
        other function returns one response. The params arrive as keyword arguments, or with `raw` as one `Request`.
        """
        register = self._client.provide(code, raw=raw)
        return lambda function: self._loop.call(lambda: register(function))

    def provide_table(self, code: int | range, *, raw: bool = False) -> Callable[[_client.Function], _client.Function]:
        """Like `provide`, for a service with `"keep": "lastPerKey"`.

        The handler receives a `ProvidedTable` before its params. The table stays open after the handler has returned,
        and a returned function is called for cleanup. After an exception, the handler is called again with backoff,
        unless it is a `TrunklineError` with the code REFUSED, PARAMS_INVALID or FORBIDDEN that is not retryable.
        """
        register = self._client.provide_table(code, raw=raw)
        return lambda function: self._loop.call(lambda: register(function))

    def provide_query(
        self,
        code: int | range,
        *,
        key: KeyOf = None,
        rerun: float | None = DEFAULT_RERUN,
        raw: bool = False,
    ) -> Callable[[_client.Function], _client.Function]:
        """Like `provide`, for a function that returns a value, or with `key`, all rows of a table.

        It runs for the first subscriber, after each `invalidate`, and within `rerun` seconds of its last run, unless
        that is `None`. Only the differences are sent. After an exception or 20 seconds, the stream is stale and the
        function is called again with backoff. Refusals work as for `provide_table`.
        """
        register = self._client.provide_query(code, key=key, rerun=rerun, raw=raw)
        return lambda function: self._loop.call(lambda: register(function))

    def invalidate(self, code: int, params: object = None) -> bool:
        """Announces a change, so that a service's queries run again, its cache is cleared and its source polls.

        Call it after the commit. A request is spared only if it has another value for one of the given `params`.
        Returns whether every dispatcher has confirmed. A failure is logged instead of raised. After a second without
        a confirmation, the call returns `False`, and the client keeps trying until it closes.
        """
        try:
            return self._loop.wait(lambda: self._client.invalidate(code, params))
        except LoopStoppedError as error:
            report_failure(code, error)
            return False

    def withdraw(self, code: int | range) -> None:
        """Removes the handler that was registered for `code`. Its streams move to another provider or become stale."""
        self._loop.call(lambda: self._client.withdraw(code))

    def publish(
        self, code: int, body: object, *, timeout: float | None = DEFAULT_TIMEOUT, **options: Unpack[PublishOptions]
    ) -> int:
        """Stores a message in a queue, and returns its sequence number.

        The message is resent after a reconnect and stored once. A call that times out may have stored it.
        """
        return self._loop.wait(lambda: self._client.publish(code, body, timeout=timeout, **options))

    def publish_many(
        self, code: int, messages: Iterable[object], *, timeout: float | None = DEFAULT_TIMEOUT
    ) -> list[int]:
        """Stores bodies or `Publication` objects in order, and returns their sequence numbers.

        Raises `PublishManyError` if any message is not confirmed.
        """
        check_messages(messages)
        # An iterator may block or use this client, so it runs in the calling thread.
        items = messages if isinstance(messages, Sized) else list(messages)
        return self._loop.wait(lambda: self._client.publish_many(code, items, timeout=timeout))

    def consumer(self, code: int, **options: Unpack[ConsumeOptions]) -> Consumer:
        """Opens a consumer of a queue, for explicit acknowledgements or a graceful shutdown."""
        return Consumer(self._loop, self._loop.call(lambda: self._client._open_deliveries(code, options)))

    def consume(self, code: int, handler: Callable[[QueueMessage], object], **options: Unpack[ConsumeOptions]) -> None:
        """Calls `handler` for each message of a queue, until Ctrl-C or until the client is closed.

        A return acknowledges the message, and an exception rejects it.
        """
        _check_blocking(handler)
        self.consumer(code, **options).run(handler)

    def serve_forever(self) -> None:
        """Waits until the client is closed. Raises the error if the dispatcher ends the client for good."""
        with contextlib.suppress(LoopStoppedError):
            self._loop.wait(self._client.serve_forever)

    def stop(self, *, timeout: float | None = None) -> None:
        """Shuts down gracefully: takes no new requests, answers the running calls, and then closes the client.

        A call runs until its deadline, or without one while a caller waits, unless you give a `timeout`.
        Calls that outlast `timeout` seconds are cut off and logged, and may run again. Any thread or signal handler may
        call this method. It waits for the close, except in one of the client's handlers or in gevent's hub.
        Under gevent, `signal.signal` suspends whichever greenlet it interrupts, so a call that needs it is cut off.
        """
        if os.getpid() != self._loop.pid:
            return
        if _gevent.in_scheduler():
            check_timeout(timeout)
            # Posting also wakes the hub.
            self._loop.post(_gevent.spawn, lambda: self.stop(timeout=timeout))
            return
        with contextlib.suppress(LoopStoppedError):
            self._loop.wait(lambda: self._client.stop(timeout=timeout))
        if self.state == "closed":
            # Closing again would repeat the wait for handlers that were cut off.
            atexit.unregister(self.close)
            self._loop.stop()

    def close(self) -> None:
        """Ends all subscriptions, consumers and handlers, and disconnects."""
        if os.getpid() != self._loop.pid:
            return
        self._loop.check_caller()
        atexit.unregister(self.close)
        try:
            with contextlib.suppress(LoopStoppedError):
                self._loop.wait(self._client.close)
        finally:
            self._loop.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def command(
    client: Client,
    code: int,
    params: object = None,
    *,
    timeout: float | None = _client.DEFAULT_REQUEST_TIMEOUT,
    execution: str | None = None,
    trace: Mapping[str, str | None] | None = None,
) -> Message:
    """Runs a command of a service with `"serves": "commands"` at most once, and returns its answer.

    A retryable error means that the command has not started, and OUTCOME_UNKNOWN that it may have, as when `timeout`
    seconds pass after it was sent. It may also run after Ctrl-C. `execution` is its key, by default a UUID.
    After the answer, the call waits up to 2 seconds until the client's open queries show the command's effect.
    """
    if not isinstance(client, Client):
        text = "the client must be from trunkline.sync.connect: use trunkline.command for an asyncio one"
        raise TrunklineError._of_call("OPTION_INVALID", text)
    attempt = Command(client._client._router.requests, code, params, execution, trace)
    with contextlib.suppress(LoopStoppedError):
        return client._loop.wait(lambda: client._client._run_command(attempt, timeout))
    # The loop has stopped, and only the attempt knows whether it had been sent.
    return attempt.result()


def push(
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

    The event is never sent twice. After TIMEOUT, DISCONNECTED or Ctrl-C, it may have been delivered, unless the
    error says that it was not sent. While the client is disconnected, the call waits for up to `timeout` seconds.
    """
    if not isinstance(client, Client):
        text = "the client must be from trunkline.sync.connect: use trunkline.push for an asyncio one"
        raise TrunklineError._of_call("OPTION_INVALID", text)
    event = Push(code, body, params, user, options)
    with contextlib.suppress(LoopStoppedError):
        return client._loop.wait(lambda: client._client._push(event, timeout))
    # The loop has stopped, and only the event knows whether it had been sent.
    return event.result()


def connect(address: str | Sequence[str], **options: Unpack[ConnectOptions]) -> Client:
    """Connects to a dispatcher, or to the first of several addresses that answers, and waits for the session.

    An address has the form `tcp://HOST:PORT`, `ipc://PATH`, `ws://HOST:PORT/PATH` or `wss://HOST:PORT/PATH`.
    """
    loop = LoopThread()
    try:
        return Client(loop, loop.wait(lambda: _client.Connecting(_client.Client(address, options, blocking=True))))
    except BaseException:
        loop.stop()
        raise
