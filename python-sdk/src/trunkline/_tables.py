"""Live tables as applications see them."""

from collections.abc import AsyncIterator, ItemsView, Iterator, KeysView, Mapping, ValuesView
from typing import Self, TypeVar

from ._errors import TrunklineError, check_timeout
from ._owner import GONE
from ._table_state import TableState, TableStatus

V = TypeVar("V", covariant=True)


class TableView(Mapping[str, V]):
    """The members that asyncio and blocking tables share. Any thread may use them, and iteration is over a copy."""

    def __init__(self, state: TableState) -> None:
        self._state = state

    def __getitem__(self, key: str) -> V:
        value: V = self._state.rows[key]
        return value

    def __len__(self) -> int:
        return len(self._state.rows)

    def __iter__(self) -> Iterator[str]:
        return iter(self.copy())

    def keys(self) -> KeysView[str]:
        return self.copy().keys()

    def values(self) -> ValuesView[V]:
        return self.copy().values()

    def items(self) -> ItemsView[str, V]:
        return self.copy().items()

    def copy(self) -> dict[str, V]:
        """Returns the contents at one moment."""
        return self._state.rows.copy()

    @property
    def code(self) -> int:
        return self._state.code

    @property
    def params(self) -> object:
        return self._state.params

    @property
    def status(self) -> TableStatus:
        """`loading` until first complete, `live` while the contents are current, `stale` otherwise, or `ended`."""
        return self._status()[0]

    @property
    def reason(self) -> str:
        """Why the table is not `live`."""
        return self._status()[1]

    @property
    def error(self) -> TrunklineError | None:
        """The failure that ended the table."""
        return self._state.error

    def _status(self) -> tuple[TableStatus, str]:
        if self._state.requests.owner.is_gone and not self._state.is_ended:
            return "ended", GONE
        return self._state.status

    def __repr__(self) -> str:
        return f"{type(self).__name__}(code={self.code}, status={self.status!r}, keys={len(self)})"


class Table(TableView[V]):
    """A read-only mapping from each key of a stream to its latest value. Leaving `async with` unsubscribes.

    After a gap, a reconnect or a provider restart, the table keeps its contents and is `stale` until the new state is
    complete.
    """

    async def ready(self, timeout: float | None = None) -> None:
        """Waits until the table is `live` or its stream has completed. Raises TIMEOUT, CLOSED or the table's error."""
        await self._state.wait_ready(check_timeout(timeout))

    def changes(self) -> AsyncIterator[frozenset[str]]:
        """Yields the current keys, and then the keys that were set or deleted since the previous step.

        The set is empty if only the status has changed. The iteration ends with the table, and raises its error.
        """
        return _Changes(self._state)

    async def close(self) -> None:
        """Unsubscribes. The table keeps its last contents."""
        if not (owner := self._state.requests.owner).is_gone:
            owner.check()
            self._state.finish(None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class _Changes:
    """An iterator that can be used again after a cancelled wait, unlike an asynchronous generator."""

    def __init__(self, state: TableState) -> None:
        self._state = state
        self._watcher = state.watch()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> frozenset[str]:
        if (keys := await self._state.next_change(self._watcher)) is None:
            raise StopAsyncIteration
        return keys
