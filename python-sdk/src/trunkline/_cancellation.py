"""Tells a handler that runs in a thread that its stream has ended."""

import asyncio
import contextlib
import contextvars
import threading
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from ._errors import TrunklineError, check_callable, log

T = TypeVar("T")


class Cancellation:
    """Is set when the stream of a provider's handler has ended for any reason. Any thread may use it."""

    def __init__(self) -> None:
        self._is_set = False
        # Is created for the first wait, which few handlers make.
        self._event: threading.Event | None = None
        self._lock = threading.Lock()
        self._callbacks: list[Callable[[], object]] = []
        # The tasks that read subscriptions for the handler's thread. They may belong to the loops of other clients.
        self._reads: set[asyncio.Task[Any]] = set()

    def is_set(self) -> bool:
        return self._is_set

    def wait(self, timeout: float | None = None) -> bool:
        """Blocks like `time.sleep`, but returns `True` as soon as the stream has ended."""
        with self._lock:
            if self._is_set:
                return True
            event = self._event = self._event or threading.Event()
        return event.wait(timeout)

    def add_callback(self, callback: Callable[[], object]) -> None:
        """Calls a plain function in another thread when the stream ends, or at once if it has ended.

        Use the callback to interrupt a blocking read, for example by closing its source.
        """
        check_callable("the callback", callback, plain=True)
        with self._lock:
            if not self.is_set():
                self._callbacks.append(callback)
                return
        callback()

    def _set(self) -> list[Callable[[], object]]:
        """Returns the callbacks that are due."""
        with self._lock:
            self._is_set = True
            if self._event is not None:
                self._event.set()
            callbacks, self._callbacks = self._callbacks, []
            for task in self._reads:
                with contextlib.suppress(RuntimeError):
                    task.get_loop().call_soon_threadsafe(task.cancel)
        return callbacks


current: contextvars.ContextVar[Cancellation | None] = contextvars.ContextVar("trunkline.cancellation", default=None)


def cancellation() -> Cancellation:
    """Returns the `Cancellation` of the provider's handler that is running.

    Once it is set, waiting for a blocking subscription, table or consumer raises `asyncio.CancelledError`.
    """
    if (found := current.get()) is None:
        raise TrunklineError("STATE_INVALID", "cancellation() can be called only in the handler of a service")
    return found


def run_callbacks(callbacks: list[Callable[[], object]]) -> None:
    for callback in callbacks:
        try:
            callback()
        except BaseException:
            log.exception("a cancellation callback failed")


async def unless_cancelled(handler: Cancellation, read: Callable[[], Awaitable[T]]) -> T:
    """Awaits a read on behalf of a thread. The read is cancelled together with the handler that runs in the thread."""
    task = asyncio.current_task()
    assert task is not None
    with handler._lock:
        if handler.is_set():
            raise asyncio.CancelledError
        handler._reads.add(task)
    try:
        return await read()
    finally:
        with handler._lock:
            handler._reads.discard(task)
