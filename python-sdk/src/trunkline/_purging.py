"""A purge with a filter, as a series of short admin requests (PROTOCOL.md §10)."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from ._errors import TrunklineError, check_flag, check_text


@dataclass(frozen=True, slots=True, kw_only=True)
class PurgeResult:
    """The numbers of messages that a purge has deleted, read, left in place and not yet read."""

    purged: int
    """In a dry run, the number that would be deleted."""
    examined: int
    skipped: int
    """Messages that were not deleted because they are unreadable, or were being moved to another queue."""
    remaining: int


class Purge:
    def __init__(self, call: Callable[..., Awaitable[Any]], code: int, filter: str, dry_run: bool) -> None:
        self.is_done = False
        self._call = call
        self._dry_run = check_flag("dry_run", dry_run)
        self._params = {"code": code, "filter": check_text("filter", filter), "dryRun": self._dry_run}
        self._scan = ""
        self._purged = 0

    async def _send(self) -> Any:
        return await self._call(do="purgeMatching", scan=self._scan, **self._params)

    async def step(self) -> PurgeResult:
        if not self._scan:
            # This fixes the range of messages, and obtains the ID with which each step can be repeated.
            self._scan = (await self._send())["scan"]
        try:
            step = await self._send()
        except TrunklineError as error:
            if not self._dry_run:
                error.message += f" (the purge has deleted at least {self._purged} messages)"
            raise
        self.is_done = "scan" not in step
        self._purged = step["purged"]
        return PurgeResult(**{name: step[name] for name in ("purged", "examined", "skipped", "remaining")})
