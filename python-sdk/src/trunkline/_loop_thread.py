"""The event loop behind a blocking client. It has its own thread, so heartbeats continue while the caller works."""

import asyncio
import concurrent.futures
import os
import threading
from collections.abc import Awaitable, Callable
from typing import TypeVar

from . import _cancellation
from ._errors import TrunklineError, log
from ._gevent import confined_to_greenlet, warn_of_native_threads
from ._owner import check_process
from ._threads import post

T = TypeVar("T")


class LoopStoppedError(TrunklineError):
    _is_failed_call = True

    def __init__(self) -> None:
        super().__init__("CLOSED", "the client was closed")


class LoopThread:
    def __init__(self) -> None:
        warn_of_native_threads()
        self.pid = os.getpid()
        self._loop = asyncio.new_event_loop()
        self._stopping = asyncio.Event()
        # Reentrant, because a signal handler may call the client while its thread holds the lock.
        self._lock = threading.RLock()
        self._is_stopped = False
        self._thread = threading.Thread(target=self._run, name="trunkline", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        with confined_to_greenlet(), asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            while not self._stopping.is_set():
                try:
                    runner.run(self._stopping.wait())
                except (SystemExit, KeyboardInterrupt):
                    # asyncio passes these on from any task, such as one that an async handler has started.
                    log.exception("a task tried to end the client's thread")

    def check_caller(self) -> None:
        check_process(self.pid)
        if threading.current_thread() is self._thread:
            raise TrunklineError._of_call(
                "STATE_INVALID", "an async handler cannot use a blocking client: use a plain function"
            )

    def wait(self, function: Callable[[], Awaitable[T]]) -> T:
        """Runs an asynchronous function in the loop and returns its result. Ctrl-C cancels the function."""
        self.check_caller()

        async def run() -> T:
            return await function()

        with self._lock:
            if self._is_stopped:
                raise LoopStoppedError
            future = asyncio.run_coroutine_threadsafe(run(), self._loop)
        try:
            while True:
                try:
                    # Windows cannot interrupt a wait that has no timeout.
                    future.exception(timeout=1)
                except TimeoutError:
                    continue
                return future.result()
        except concurrent.futures.CancelledError:
            raise LoopStoppedError from None
        finally:
            future.cancel()

    def read(self, function: Callable[[], Awaitable[T]]) -> T:
        """Like `wait`, but raises CancelledError in a provider's handler whose stream has ended."""
        if (handler := _cancellation.current.get()) is None:
            return self.wait(function)
        try:
            return self.wait(lambda: _cancellation.unless_cancelled(handler, function))
        except LoopStoppedError:
            if handler.is_set():
                raise asyncio.CancelledError from None
            raise

    def call(self, function: Callable[[], T]) -> T:
        """Runs a plain function in the loop and returns its result."""

        async def run() -> T:
            return function()

        return self.wait(run)

    def post(self, function: Callable[..., object], *args: object) -> None:
        """Schedules a function without waiting for it."""
        if os.getpid() == self.pid:
            post(self._loop, function, *args)

    def stop(self) -> None:
        with self._lock:
            self._is_stopped = True
            self.post(self._stopping.set)
        self._thread.join(timeout=1)
