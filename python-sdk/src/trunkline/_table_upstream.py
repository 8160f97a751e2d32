"""Runs the handler of a provided table (PROTOCOL.md §38)."""

import asyncio
import contextlib
import inspect
import threading
from collections.abc import AsyncGenerator, Callable, Generator
from typing import Any

from ._errors import TrunklineError, is_async, shorten
from ._handlers import Handler
from ._provided_table import ProvidedTable
from ._table_rows import TableTooLargeError
from ._table_sender import TableSender
from ._threads import Worker, call_anywhere, post
from ._upstream import MAX_REASON, Upstream, is_refusal


class _SetupError(TrunklineError):
    """Another call of the handler would fail in the same way."""


class TableUpstream(Upstream):
    def start(self, handler: Handler) -> None:
        self.sender = TableSender(self._session, self.route, is_merged=self.is_merged)
        self.handler_thread: threading.Thread | None = None
        self._loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Future[Any]] = set()
        # The exception that has ended the call, which the handler may raise again.
        self._failure: BaseException | None = None
        super().start(handler)

    def is_in_loop(self) -> bool:
        with contextlib.suppress(RuntimeError):
            return asyncio.get_running_loop() is self._loop
        return False

    def adopt(self, task: asyncio.Future[Any]) -> None:
        """Makes a task, which reports its own failure, end with this call."""
        task.add_done_callback(lambda _: task.cancelled() or task.exception())
        if not self.is_over:
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            self._track(task)

    def report_outage(self, reason: str) -> None:
        if self.is_in_loop():
            self.sender.flush()
        self.sender.stale(shorten(reason, MAX_REASON))

    def report_failure(self, error: BaseException) -> None:
        if not self.is_in_loop():
            post(self._loop, self.report_failure, error)
        elif not self.is_over:
            self._on_error(error)
            self._task.cancel()

    def _on_answered(self) -> None:
        if self._is_table and not self.is_over and not self.sender.has_answered:
            self.sender.announce_load()

    def stop(self) -> None:
        self.sender.close()
        for task in self._tasks:
            task.cancel()
        super().stop()

    def _require_table(self, method: str) -> None:
        if not self._is_table:
            raise _SetupError("OPTION_INVALID", f'service {self.route.code} needs "keep": "lastPerKey" for {method}')

    async def _run(self, call: Callable[..., object], worker: Worker | None) -> None:
        self._require_table("provide_table")
        self.adopt(asyncio.create_task(self.sender.run(self._provider.wait_for_credit)))
        result = await call_anywhere(lambda: self._call_handler(call), worker)
        if isinstance(result, Generator | AsyncGenerator):
            raise _SetupError("OPTION_INVALID", "the handler of a table must not be a generator: call replace and set")
        if worker is not None:
            worker.close()
        try:
            await self._loop.create_future()
        finally:
            if callable(result) and inspect.isawaitable(cleaning := result()):
                await cleaning

    def _call_handler(self, call: Callable[..., object]) -> object:
        if self.handler.is_async:
            return call(ProvidedTable(self))
        self.handler_thread = threading.current_thread()
        try:
            result = call(ProvidedTable(self))
            if not callable(result) or is_async(result):
                return result
            # The cleanup may block, and must also run if the call has ended in the meantime.
            self.cancellation.add_callback(result)
            return None
        finally:
            # The thread goes on to run other handlers, which may still use this table.
            self.handler_thread = None

    def _on_error(self, error: BaseException) -> None:
        if error is not self._failure:
            self._failure = error
            super()._on_error(error)

    def _fail(self, error: TrunklineError) -> None:
        if self.is_over:
            return
        retryable = not is_refusal(error) and not isinstance(self._failure, TableTooLargeError | _SetupError)
        if retryable:
            # This declares the table, which makes the dispatcher retry without the option `retry`.
            self.report_outage(error.message or error.code)
            self.sender.flush()
        self.is_accepted = self.sender.has_answered
        super()._fail(TrunklineError(error.code, error.message, retryable=retryable))
