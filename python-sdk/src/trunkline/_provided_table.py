"""The object through which the handler of a table states its rows."""

import asyncio
import contextlib
import inspect
import threading
from collections.abc import Awaitable, Callable, Generator, Iterable, Iterator, Mapping
from time import monotonic
from typing import Any, Generic, Protocol, TypeAlias
from uuid import UUID

from ._content import JSON, Attribute, Content, Meta, encode_body, encode_key, encode_meta
from ._errors import TrunklineError
from ._handlers import Handler
from ._messages import Body, Response
from ._requests import Turn
from ._table_rows import ABSENT, Rows
from ._table_sender import TableSender

# The event loop encodes more rows than this in several turns, so that heartbeats continue.
MAX_ROWS_AT_ONCE = 1000

RowKey: TypeAlias = str | int | UUID
KeyOf: TypeAlias = Callable[[Any], RowKey] | None
Query: TypeAlias = Iterable[Any] | Awaitable[Iterable[Any]]


class TableCall(Protocol):
    """One call of a table's handler."""

    sender: TableSender
    handler: Handler
    handler_thread: threading.Thread | None

    def is_in_loop(self) -> bool: ...
    def adopt(self, task: asyncio.Future[Any]) -> None: ...
    def report_outage(self, reason: str) -> None: ...
    def report_failure(self, error: BaseException) -> None: ...


class _Done:
    """An awaitable that need not be awaited."""

    def __await__(self) -> Generator[Any, None, None]:
        yield from asyncio.sleep(0).__await__()


class ProvidedTable(Generic[Body]):
    """The provider's side of a table, for one call of its handler. Any thread may use it.

    If the handler's parameter has the type `ProvidedTable[User]`, a row has only the fields that `User` declares.

    A key is a non-empty string, an integer or a UUID. Convert a driver's own row objects with `dict`.

    An invalid key or row counts as an exception of the handler. When the call has ended, the methods have no effect,
    except that `replace`, `set` and `delete` raise `CancelledError` in the thread of a blocking handler.
    """

    def __init__(self, call: TableCall) -> None:
        self._call = call
        self._sender = call.sender
        self._declared_part = call.handler.undeclared.row
        self._encoding = asyncio.Lock()
        # The number of the newest `replace` whose rows have arrived.
        self._newest = 0

    def replace(self, rows: Query | Callable[[], Query], key: KeyOf = None) -> Awaitable[None]:
        """States all rows and makes the table live. Only the differences are sent.

        `key` returns the key of a row. Without it, pass a mapping, pairs of key and row, or `Response` objects.

        Given an awaitable or a function that returns the rows, the `set` and `delete` calls made in the meantime apply
        after them. They are discarded if `stale` is called or a later `replace` takes effect first. A failed query
        counts as an exception of the handler, even if it is caught.

        In the event loop, await the result. In another thread, the call returns when the SDK has taken the rows.
        """
        self._stop_ended_handler()
        number = self._sender.begin_replace()
        with self._failing(number):
            given = rows() if callable(rows) and not isinstance(rows, (Iterable, Awaitable)) else rows
            is_in_loop = self._call.is_in_loop()
            if inspect.isawaitable(given):
                if is_in_loop:
                    return self._replace_later(number, given, key)
                text = "outside the client's event loop, replace needs the rows or a plain function that returns them"
                raise TrunklineError("OPTION_INVALID", text)
            items = _items(given, key)
            if is_in_loop:
                # The application may change its collection between two turns.
                items = list(items)
                if len(items) > MAX_ROWS_AT_ONCE:
                    return self._replace_later(number, items, key)
            for _ in self._take(number, items, key):
                pass
        return _Done()

    def set(
        self,
        key: RowKey,
        row: object,
        *,
        tag: str = "",
        attrs: Mapping[str, Attribute] | None = None,
        content_type: str = "",
        json: bool = False,
    ) -> None:
        """Adds or updates a row. Only `replace` makes a table live, so nothing is sent before it or after `stale`."""
        if not isinstance(row, Response):
            row = Response(row, tag=tag, attrs=attrs or {}, content_type=content_type, json=json)
        self._change(key, row)

    def delete(self, key: RowKey) -> None:
        """Deletes a row, if the table has it. In a table that merges providers, it may be from an earlier call."""
        self._change(key, Response(removed=True))

    def stale(self, reason: str) -> None:
        """Reports that the rows may be outdated. Subscribers keep them, and are stale until the next `replace`."""
        self._call.report_outage(str(reason or "") or "the source is unavailable")

    def _stop_ended_handler(self) -> None:
        if self._sender.is_closed and threading.current_thread() is self._call.handler_thread:
            raise asyncio.CancelledError

    def _change(self, key: object, row: Response) -> None:
        self._stop_ended_handler()
        try:
            if not self._sender.is_closed:
                self._sender.put(*self._encode(key, row))
        except Exception as error:
            self._call.report_failure(error)

    @contextlib.contextmanager
    def _failing(self, number: int) -> Iterator[None]:
        try:
            yield
        except (Exception, asyncio.CancelledError) as error:
            if self._sender.wants(number):
                self._call.report_failure(error)
            raise

    def _replace_later(self, number: int, given: Awaitable[Any] | list[Any], key: KeyOf) -> Awaitable[None]:
        async def replace() -> None:
            turn = Turn()
            with self._failing(number):
                items = given if isinstance(given, list) else list(_items(await given, key))
                self._newest = max(self._newest, number)
                # If calls come faster than they are encoded, the one in progress finishes and only the newest follows.
                async with self._encoding:
                    if number < self._newest:
                        return
                    for _ in self._take(number, items, key):
                        if len(items) > MAX_ROWS_AT_ONCE and monotonic() > turn.ends_at:
                            await turn.next()

        task = asyncio.create_task(replace())
        if inspect.iscoroutine(given):
            # A task that is cancelled before it starts never awaits the query.
            task.add_done_callback(lambda _: given.close())
        self._call.adopt(task)
        return task

    def _take(self, number: int, items: Iterable[Any], key: KeyOf) -> Iterator[None]:
        """Encodes one row in each step, and finally replaces the table."""
        rows = Rows()
        for item in items:
            if key is not None:
                rows.put(*self._encode(key(item), item))
            elif isinstance(item, Response):
                rows.put(*self._encode(item.key, item))
            elif isinstance(item, (tuple, list)) and len(item) == 2:
                rows.put(*self._encode(*item))
            else:
                text = "replace needs key=, a mapping, pairs of key and row, or Response objects"
                raise TrunklineError("OPTION_INVALID", text)
            yield
        self._sender.replace(number, rows)

    def _encode(self, key: object, row: object) -> tuple[str, bytes]:
        name = _key_text(key)
        if isinstance(row, Response) and row.removed:
            return name, ABSENT
        row = self._declared_part(row)
        if not isinstance(row, Response):
            flags, body = encode_body(row)
            return name, self._sender.encode(Content(flags, encode_key(name), body))
        flags, body = encode_body(row.body)
        meta = encode_meta(Meta(row.tag, name, row.attrs, row.content_type))
        return name, self._sender.encode(Content(flags | (JSON if row.json else 0), meta, body))


def _items(rows: object, key: KeyOf) -> Iterable[Any]:
    if isinstance(rows, Mapping):
        return list(rows.items() if key is None else rows.values())
    if isinstance(rows, Iterable) and not isinstance(rows, (str, bytes)):
        return rows
    text = f"replace needs a list or another synchronous iterable, not {type(rows).__name__}"
    raise TrunklineError("OPTION_INVALID", text)


def _key_text(key: object) -> str:
    # `str` would return the name of an enum's member instead of its value.
    if isinstance(key, str) and key:
        return str.__str__(key)
    if isinstance(key, int) and not isinstance(key, bool):
        return str(int(key))
    if isinstance(key, UUID):
        return str(key)
    text = f"the key of a row must be a non-empty string, an integer or a UUID, not {key!r:.80}"
    raise TrunklineError("META_INVALID", text)
