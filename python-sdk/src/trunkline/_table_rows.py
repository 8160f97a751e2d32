"""The rows of a provided table, and the changes that wait for a query or for credit."""

from collections import OrderedDict

from ._errors import TrunklineError

# The most keys that a dispatcher can retain for a stream.
MAX_ROWS = 1_000_000
MAX_MEBIBYTES = 256
# A row is held as its encoded response.
ABSENT = b""
# Stands for the row that an earlier run may have left in a merged table. It equals no encoded row.
UNKNOWN = b"?"


class TableTooLargeError(TrunklineError):
    """Ends a table for good, because another call of the handler would load the same rows."""


def _too_large() -> TableTooLargeError:
    text = f"the table has more than {MAX_ROWS} rows or {MAX_MEBIBYTES} MiB"
    return TableTooLargeError("LIMIT_EXCEEDED", f"{text}: use params to split it into several tables")


class Rows:
    """Encoded rows by key, within the size limit of a table."""

    def __init__(self) -> None:
        self.by_key: dict[str, bytes] = {}
        self._bytes = 0

    def get(self, key: str) -> bytes:
        return self.by_key.get(key, ABSENT)

    def put(self, key: str, row: bytes) -> None:
        self._bytes += len(row) - len(self.get(key))
        if row:
            self.by_key[key] = row
        else:
            self.by_key.pop(key, None)
        if len(self.by_key) > MAX_ROWS or self._bytes > MAX_MEBIBYTES * 2**20:
            raise _too_large()


class PendingReplacements:
    """Orders the `replace` calls that wait for their rows, and records the changes that apply after those rows."""

    def __init__(self) -> None:
        # Calls are numbered. Those above `_closed` and up to `newest` may still take effect.
        self.newest = 0
        self._closed = 0
        self._rows = Rows()
        # For each changed key, the newest call that preceded its last change.
        self._changed_after: dict[str, int] = {}

    def open(self) -> int:
        self.newest += 1
        return self.newest

    def is_open(self, call: int) -> bool:
        return call > self._closed

    def record(self, key: str, row: bytes) -> None:
        if self.is_open(self.newest):
            self._rows.put(key, row)
            self._changed_after[key] = self.newest
            if len(self._changed_after) > MAX_ROWS:
                raise _too_large()

    def replay(self, call: int, rows: Rows) -> None:
        for key, after in self._changed_after.items():
            if after >= call:
                rows.put(key, self._rows.get(key))

    def close(self, call: int) -> None:
        """Closes a call and all earlier ones."""
        self._closed = call
        for key in [key for key, after in self._changed_after.items() if after <= call]:
            del self._changed_after[key]
            self._rows.put(key, ABSENT)


class Differences:
    """The current rows, and how they differ from those at the dispatcher."""

    def __init__(self) -> None:
        self.rows = Rows()
        # The keys in sending order, each with the row that was sent last.
        self.unsent: OrderedDict[str, bytes] = OrderedDict()

    def replace(self, rows: Rows) -> None:
        before, self.rows = self.rows, rows
        vanished = [key for key in before.by_key if key not in rows.by_key]
        for key, row in rows.by_key.items():
            old = before.get(key)
            # Alternating deletions with new keys neither empties the table on the way nor exceeds the limit of `keep`.
            if vanished and not old:
                gone = vanished.pop()
                self._note(gone, before.get(gone), ABSENT)
            self._note(key, old, row)
        for key in vanished:
            self._note(key, before.get(key), ABSENT)

    def put(self, key: str, row: bytes) -> None:
        self._note(key, self.rows.get(key), row)
        self.rows.put(key, row)

    def doubt(self, key: str) -> None:
        """Makes a key be sent, whatever this run has sent of it."""
        self.unsent[key] = UNKNOWN
        # A `replace` can leave a deletion and a new key unsent for each row.
        if len(self.unsent) > 2 * MAX_ROWS + 1:
            raise _too_large()

    def _note(self, key: str, old: bytes, new: bytes) -> None:
        if old != new and self.unsent.setdefault(key, old) == new:
            del self.unsent[key]
