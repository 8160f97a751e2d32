"""The event loop behind a blocking client. It has its own thread, so heartbeats continue while the caller works."""

import asyncio
import functools
import os
import threading
from collections.abc import Awaitable, Callable
from typing import Generic, TypeVar

from . import _cancellation
from ._errors import TrunklineError, log
from ._gevent import confined_to_greenlet, warn_of_native_threads
from ._inbox import Inbox
from ._owner import check_process

T = TypeVar("T")


class LoopStoppedError(TrunklineError):
    _is_failed_call = True

    def __init__(self) -> None:
        super().__init__("CLOSED", "the client was closed")


class _Crossing(Generic[T]):
    """One call from a thread into the loop. Unlike `asyncio.run_coroutine_threadsafe`, it can do without a task."""

    _result: T

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        function: Callable[[], Awaitable[T]],
        at_once: Callable[[], T | None] | None,
    ) -> None:
        self._loop, self._function, self._at_once = loop, function, at_once
        self._task: asyncio.Task[T] | None = None
        self._error: BaseException | None = None
        self.done = threading.Lock()
        self.done.acquire()

    def start(self) -> bool:
        """Returns whether the call has succeeded without a task."""
        try:
            if self._at_once is None or (result := self._at_once()) is None:
                self._task = self._loop.create_task(self._run())
                self._task.add_done_callback(self._on_done)
                return False
            self._result = result
        except BaseException as error:
            self._error = error
        has_succeeded = self._error is None
        self.done.release()
        return has_succeeded

    async def _run(self) -> T:
        return await self._function()

    def _on_done(self, task: asyncio.Task[T]) -> None:
        self._task = None
        self._error = LoopStoppedError() if task.cancelled() else task.exception()
        if self._error is None:
            self._result = task.result()
        self.done.release()

    def cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def take_result(self) -> T:
        if self._error is None:
            return self._result
        try:
            raise self._error
        finally:
            # The traceback refers to this object, and a cycle would keep the caller's iterators alive.
            self._error = None


class LoopThread:
    def __init__(self) -> None:
        warn_of_native_threads()
        self.pid = os.getpid()
        self._loop = asyncio.new_event_loop()
        self._inbox = Inbox(self._loop)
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

    def wait(self, function: Callable[[], Awaitable[T]], at_once: Callable[[], T | None] | None = None) -> T:
        """Runs an asynchronous function in the loop and returns its result. Ctrl-C cancels the function.

        `at_once` runs first, and a result other than `None` replaces that of the function. This takes no task.
        """
        self.check_caller()
        crossing = _Crossing(self._loop, function, at_once)
        try:
            with self._lock:
                if self._is_stopped:
                    raise LoopStoppedError
                self._inbox.add(crossing.start)
            # Windows cannot interrupt a wait that has no timeout.
            while not crossing.done.acquire(timeout=1):
                pass
        except BaseException:
            self.post(crossing.cancel)
            raise
        return crossing.take_result()

    def read(self, function: Callable[[], Awaitable[T]], at_once: Callable[[], T | None] | None = None) -> T:
        """Like `wait`, but raises CancelledError in a provider's handler whose stream has ended."""
        if (handler := _cancellation.current.get()) is None:
            return self.wait(function, at_once)
        try:
            return self.wait(lambda: _cancellation.unless_cancelled(handler, function), at_once)
        except LoopStoppedError:
            if handler.is_set():
                raise asyncio.CancelledError from None
            raise

    def call(self, function: Callable[[], T]) -> T:
        """Runs a plain function in the loop and returns its result."""

        async def run() -> T:
            return function()

        return self.wait(run)

    def post(self, function: Callable[..., None], *args: object) -> None:
        """Schedules a function without waiting for it."""
        if os.getpid() == self.pid:
            self._inbox.add(functools.partial(function, *args))

    def stop(self) -> None:
        with self._lock:
            self._is_stopped = True
            self.post(self._stopping.set)
        self._thread.join(timeout=1)
