"""Serves a table or value from a function that reads its whole state (PROTOCOL.md §53.2)."""

import asyncio
import contextlib
from abc import ABC, abstractmethod
from collections.abc import Callable
from time import monotonic
from typing import Any

from . import _payloads as payloads
from ._content import Content
from ._errors import TrunklineError
from ._handlers import Handler
from ._messages import Live, Stale
from ._provided_table import ProvidedTable
from ._query_runs import Schedule
from ._table_upstream import TableUpstream
from ._threads import Worker, call_anywhere
from ._upstream import Upstream, is_refusal
from ._wire import Type

# Seconds after which a run counts as failed.
RUN_TIMEOUT = 20
# The `sequence` of a PARSED that declares a query.
QUERY = 1


class QueryUpstream(Upstream, ABC):
    def start(self, handler: Handler) -> None:
        assert handler.query is not None
        self._key = handler.query.key
        limit = self._provider.run_limit(is_authorizer=self.is_authorizer)
        self.schedule = Schedule(limit, handler.query.rerun, service=id(handler))
        # A query has no cleanup for which its successor would have to wait.
        self.is_detached = True
        super().start(handler)

    def stop(self) -> None:
        self.schedule.close()
        super().stop()

    def _report_parsed(self, parsed: object) -> None:
        self._session.send(Type.PARSED, self._changed_params(parsed), self.route._replace(sequence=QUERY))

    @abstractmethod
    def _check_service(self) -> None:
        """Raises if the service is of the other kind."""

    @abstractmethod
    def _take(self, result: Any) -> object:
        """Encodes a result in the thread of its query, because reading a lazy result can block."""

    @abstractmethod
    async def _send_differences(self, taken: Any) -> None: ...

    async def _run(self, call: Callable[..., object], worker: Worker | None) -> None:
        self._check_service()
        while not self.is_over:
            token, is_safety = await self.schedule.begin_run()
            began = monotonic()
            taken = await self._read(call)
            run = payloads.QueryRun(round((monotonic() - began) * 1e6), is_safety)
            await self._send_differences(taken)
            if not self.is_over:
                self._session.send(Type.FLUSHED, run, self.route._replace(sequence=token))
                self.schedule.end_run()

    async def _read(self, call: Callable[[], object]) -> object:
        with contextlib.ExitStack() as stack:
            # Unlike `asyncio.timeout`, this also ends the stream of a query that is slow to cancel.
            stack.callback(asyncio.get_running_loop().call_later(RUN_TIMEOUT, self._on_timeout).cancel)
            worker = None
            if not self.handler.is_async:
                # A thread for each stream would limit the number of streams.
                worker = stack.enter_context(contextlib.closing(self._provider.new_worker(in_order=False)))
                self._track(worker.exited)
            result = await call_anywhere(call, worker)
            return await call_anywhere(lambda: self._take(result), worker)

    def _on_timeout(self) -> None:
        if not self.is_over:
            self._on_error(TrunklineError("TIMEOUT", f"the query has taken more than {RUN_TIMEOUT} seconds"))
            self._task.cancel()


class TableQueryUpstream(QueryUpstream, TableUpstream):
    def _check_service(self) -> None:
        self._require_table("a provide_query with key=")
        self._rows: ProvidedTable[Any] = ProvidedTable(self)

    def _take(self, result: Any) -> object:
        return self._rows.replace(result, self._key)

    async def _send_differences(self, taken: Any) -> None:
        await self.sender.drain(self._provider.wait_for_credit)


class ValueQueryUpstream(QueryUpstream):
    _sent: Content | None = None

    def _check_service(self) -> None:
        if self._is_table:
            text = f"service {self.route.code} is a table, so provide_query needs key=, which returns the key of a row"
            raise TrunklineError("OPTION_INVALID", text)

    def _take(self, result: Any) -> Content:
        if not isinstance(content := self._encode_returned(result), Content):
            raise TypeError(f"a query must return its value, not {type(result).__name__}")
        return content

    async def _send_differences(self, taken: Content) -> None:
        if taken == self._sent:
            # This restarts the service's `staleAfter` timeout.
            self._report(Live())
        else:
            await self._respond(taken)
            self._sent = taken

    def _fail(self, error: TrunklineError) -> None:
        retryable = not (is_refusal(error) or self._is_table)
        if retryable:
            self._report(Stale(error.message or error.code))
        super()._fail(TrunklineError(error.code, error.message, retryable=retryable))
