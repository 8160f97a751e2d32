"""Queue consumers and their messages."""

import asyncio
import contextlib
import functools
import inspect
import weakref
from collections.abc import AsyncIterator, Callable
from datetime import UTC, datetime
from typing import Any, Self

from ._content import REDELIVERED
from ._deliveries import Deliveries, Delivery, extend_settlement, nack_settlement
from ._errors import TrunklineError, check_function, check_timeout, is_async, log
from ._failures import is_cancellation, is_interrupt
from ._iteration import Iteration
from ._messages import Message
from ._owner import running_loop
from ._requests import Loop
from ._settlements import ACK
from ._subscribing import deadline_of
from ._threads import OptionalWait, Worker, call_anywhere, post


class DeliveredMessage(Message):
    """The properties that the queue messages of the asyncio and blocking APIs share."""

    __slots__ = ("_delivery", "_source")

    def __init__(self, source: Deliveries, delivery: Delivery) -> None:
        message = delivery.message
        super().__init__(message._header, message._meta, message.body)
        self._source = source
        self._delivery = delivery

    def __reduce__(self) -> tuple[Any, ...]:
        """Serializes a plain `Message`, because the consumer leads to all the other messages of the client."""
        return Message, (self._header, self._meta, self.body)

    def __copy__(self) -> Self:
        """A shallow copy can still be settled."""
        other = object.__new__(type(self))
        state: Any = object.__getstate__(self)
        for part in state:
            for name, value in (part or {}).items():
                setattr(other, name, value)
        return other

    @property
    def id(self) -> str | None:
        """The ID that the publisher gave the message."""
        return self._decoded_meta().id or None

    @property
    def deliveries(self) -> int:
        """The number of times that the message has been delivered, including this time."""
        return self.generation

    @property
    def redelivered(self) -> bool:
        """Whether this or another consumer may have received the message before."""
        return self._has(REDELIVERED)

    @property
    def published_at(self) -> datetime:
        """When the queue stored the message."""
        return datetime.fromtimestamp(self._delivery.published_ms / 1000, UTC)


class QueueMessage(DeliveredMessage):
    """A message from a queue. It is redelivered unless it is acknowledged.

    The methods raise NOT_HELD if the message has returned to the queue or is already settled, and DISCONNECTED if the
    session ends before the dispatcher has replied. Only `ack` still succeeds after the acknowledgement timeout.
    The message is pickled as a plain `Message`.
    """

    __slots__ = ("_aborted",)

    @property
    def aborted(self) -> asyncio.Event:
        """Is set if the message returns to the queue before it is settled, as at its acknowledgement timeout."""
        if not hasattr(self, "_aborted"):
            self._aborted = asyncio.Event()
            self._delivery.watch(self._aborted.set)
        return self._aborted

    async def ack(self) -> None:
        """Acknowledges the message, and waits until the acknowledgement is stored."""
        await self._source.settle(self._delivery, ACK)

    async def nack(self, *, delay: float | None = None, reason: str = "", permanent: bool = False) -> None:
        """Rejects the message. It is redelivered after `delay` seconds, by default as the queue's `retry` specifies.

        With `permanent`, it becomes a dead letter at once.
        """
        await self._source.settle(self._delivery, nack_settlement(delay, reason, permanent))

    async def extend(self, seconds: float | None = None) -> None:
        """Restarts the acknowledgement timeout, by default with the queue's `ackTimeout`."""
        await self._source.settle(self._delivery, extend_settlement("seconds", seconds))


def check_handler(handler: Callable[..., object]) -> None:
    check_function("the handler of a queue", handler)


def check_result(result: object) -> None:
    """Rejects a generator that a wrapper has returned, because its message would be acknowledged unprocessed."""
    if result is not None and (inspect.isgenerator(result) or inspect.isasyncgen(result)):
        raise TrunklineError._of_call("OPTION_INVALID", "the handler of a queue must not be a generator")


def log_failure(source: Deliveries, delivery: Delivery, error: BaseException) -> None:
    log.error("queue %d: the handler failed on message %d", source.code, delivery.message.sequence, exc_info=error)


async def run_handlers(source: Deliveries, handle: Callable[[Delivery], object], *, in_loop: bool) -> None:
    """Passes deliveries to `handle`, up to `concurrency` at a time, until the consumer ends."""

    async def work() -> None:
        with contextlib.closing(Worker()) as worker, contextlib.suppress(TrunklineError):
            while (delivery := await source.take()) is not None:
                try:
                    check_result(await call_anywhere(functools.partial(handle, delivery), None if in_loop else worker))
                except BaseException as error:
                    if is_cancellation(error):
                        # A loop that shuts down cancels the caller too, which then closes the consumer.
                        await asyncio.sleep(0)
                    if is_interrupt(error) or (is_cancellation(error) and source.is_ended):
                        raise
                    log_failure(source, delivery, error)
                    source.conclude(delivery, error)
                else:
                    source.conclude(delivery, None)

    source.table.owner.check()
    source.is_scoped = source.has_handler = True
    workers = [asyncio.create_task(work(), name=f"trunkline-queue-{source.code}") for _ in range(source.concurrency)]
    source.workers = workers
    try:
        await asyncio.wait(workers)
    finally:
        # Closing also ends a worker whose handler turns its cancellation into another outcome.
        source.close()
        if unfinished := [each for each in workers if each.cancel()]:
            await asyncio.wait(unfinished)
    if source.failure is not None:
        raise source.failure


class Consumer:
    """Reads a queue with `run` or with `async for`. Leaving `async with` returns the unsettled messages to the group.

    A loop must call `ack` or `nack` on each message. Leaving the loop rejects its current message if that is unsettled.
    Inside `async with`, the message can be settled until the next loop starts. Without that block, leaving the loop
    stops the consumer gracefully, and a later read opens it again.
    """

    def __init__(self, source: Deliveries) -> None:
        self._source = self._first = source
        self._in_block = False
        # A named group keeps the messages while it has no consumer.
        if source.is_private:
            source.handle = weakref.ref(self)

    def _reading(self) -> Deliveries:
        """Returns the source of a read, which is a new one if leaving a loop has ended the first."""
        if self._source.begin_read():
            self._source = self._source.successor()
        return self._source

    @property
    def code(self) -> int:
        return self._source.code

    async def accepted(self, timeout: float | None = None) -> None:
        """Waits until the dispatcher has accepted the consumer and stored its group."""
        await self._source.wait_accepted(check_timeout(timeout))

    async def run(self, handler: Callable[[QueueMessage], object]) -> None:
        """Calls `handler` for each message until the consumer is stopped or closed.

        A return acknowledges the message, and an exception rejects it. A plain function runs in a thread.
        """
        check_handler(handler)
        source = self._reading()
        await run_handlers(source, lambda delivery: handler(QueueMessage(source, delivery)), in_loop=is_async(handler))

    # Only `Any` lets a program both await the result and pass the method as a `Callable[[], None]`.
    def stop(self) -> Any:
        """Starts a graceful shutdown: prefetched messages return to the group, and those in progress can be settled.

        Any thread may call this method. Awaiting the result is optional: it waits for the running handlers and the
        unsettled messages, and closes the consumer. Do not await it in the consumer's own handler or loop.
        """
        owner = self._source.table.owner
        if running_loop() is owner.loop:
            self._source.stop()
        elif not owner.is_gone:
            post(owner.loop, self._source.stop)
        return OptionalWait(self._source.close_when_finished)

    async def receive(self, timeout: float | None = None) -> QueueMessage:
        """Returns the next message. Raises TIMEOUT, or NOT_SUBSCRIBED if the consumer has been stopped or closed."""
        source = self._reading()
        return QueueMessage(source, await source.receive(deadline_of(timeout)))

    async def fetch(self, count: int, timeout: float | None = None) -> list[QueueMessage]:
        """Returns up to `count` messages as soon as there is one, or an empty list after `timeout` seconds."""
        source = self._reading()
        return [QueueMessage(source, each) for each in await source.fetch(count, deadline_of(timeout))]

    def __aiter__(self) -> AsyncIterator[QueueMessage]:
        return _ConsumerLoop(self._reading(), in_block=self._in_block)

    async def __anext__(self) -> QueueMessage:
        source = self._reading()
        return _message_of(source, await source.take())

    async def close(self) -> None:
        """Sends the pending acknowledgements, and returns all other messages to the group."""
        self._first.close_from_application()
        self._source.close_from_application()

    async def __aenter__(self) -> Self:
        self._reading().is_scoped = self._in_block = True
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _message_of(source: Deliveries, delivery: Delivery | None) -> QueueMessage:
    if delivery is None:
        raise StopAsyncIteration
    return QueueMessage(source, delivery)


class _ConsumerLoop(Loop):
    _reader: Deliveries

    def __init__(self, source: Deliveries, *, in_block: bool) -> None:
        super().__init__(source)
        self._iteration = Iteration(source, in_block=in_block)

    def __del__(self) -> None:
        self._iteration.leave()
        super().__del__()

    async def __anext__(self) -> QueueMessage:
        try:
            return _message_of(self._reader, await self._iteration.next())
        finally:
            del self
