"""Queue administration through the admin API at service code 0 (PROTOCOL.md §10)."""

import builtins
import dataclasses
import functools
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from ._content import Attribute
from ._errors import TrunklineError, check_flag, check_listener, log
from ._loop_thread import LoopThread
from ._messages import Message
from ._purging import Purge, PurgeResult
from ._threads import call_anywhere

# Duration of one request of a redrive. Short requests report progress and stay within the request timeout.
REDRIVE_STEP_MS = 500
UNCERTAIN = "a restart or takeover interrupted the redrive, so more messages may have moved than were counted"


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupInfo:
    """The state of a consumer group."""

    name: str
    position: int
    """The sequence up to which the group has processed every message."""
    waiting: int
    """Messages that have yet to be delivered."""
    outstanding: int
    """Messages that are delivered but not acknowledged."""
    delayed: int = 0
    held: int = 0
    """Waiting messages behind an earlier one with the same key, in an ordered queue."""
    blocked_key: Mapping[str, Any] | None = None
    """The `key` whose held messages have waited longest, the `sequence` of the blocking message, and `blockedMs`."""
    failing: int = 0
    """Unfinished messages that have failed at least three attempts."""
    online: bool
    paused: bool = False
    members: Sequence[Mapping[str, Any]]
    """The `window` of each consumer, and its numbers of `outstanding`, `delivered` and `acked` messages."""
    filter: str
    redelivered: int
    dead_lettered: int
    expired: int


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueInfo:
    """The state of a queue."""

    code: int
    name: str
    declared_by: str
    """`configuration`, `admin`, `amqp`, or `dispatcher` for an automatic dead letter queue."""
    dead_letter_queue: int = 0
    """The queue that `deadLetter` names, or else the automatic dead letter queue once it exists. Otherwise 0."""
    origin: int = 0
    """For an automatic dead letter queue, the queue that it belongs to. Otherwise 0."""
    orphaned: bool = False
    storage: str
    messages: int
    bytes: int
    first: int
    last: int
    oldest_age: float
    """Age of the oldest message in seconds."""
    groups: Sequence[GroupInfo]
    private_consumers: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PeekedMessage:
    """A stored message. Times are in seconds."""

    sequence: int
    age: float
    published_at: datetime | None = None
    body: Any = None
    """The parsed value of a JSON body, a string for other text, and bytes for binary data."""
    size: int | None = None
    """Set only for a body of more than 1 MiB, of which `body` has the first bytes."""
    unreadable: str | None = None
    """Why the metadata and the body are missing."""
    id: str | None = None
    key: str = ""
    tag: str = ""
    attrs: Mapping[str, Attribute] = field(default_factory=dict)
    content_type: str = ""
    ttl: float | None = None
    delay: float | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class RedriveResult:
    """The numbers of dead letters that a redrive has moved, left in place, read and not yet read."""

    dead_letter_queue: int
    redriven: int
    skipped: int
    examined: int
    remaining: int
    destinations: Mapping[tuple[int, str], int]
    """Moved messages by queue and consumer group. The group `*` stands for all groups of `to`."""
    reasons: Mapping[str, int]
    """Skipped messages by reason."""
    names: Mapping[int, str] = field(default_factory=dict, compare=False)
    """Names of the dead letter queue and the destinations by code."""
    warnings: Sequence[str] = field(default=(), compare=False)
    uncertain: bool = False
    """Whether a restart or takeover has lost a count, so that more messages may have moved than `redriven` says."""


def _build(kind: Any, row: Mapping[str, Any], **converted: object) -> Any:
    """Builds a dataclass from the fields of a row that it declares. `ageMs` becomes `age` in seconds."""
    names = {each.name for each in dataclasses.fields(kind)}
    values = {}
    for name, value in row.items():
        name = re.sub("([A-Z])", r"_\1", name).lower()
        values[name.removesuffix("_ms")] = value / 1000 if name.endswith("_ms") else value
    return kind(**{name: value for name, value in (values | converted).items() if name in names})


def _queue(row: Mapping[str, Any]) -> QueueInfo:
    queue: QueueInfo = _build(QueueInfo, row, groups=[_build(GroupInfo, each) for each in row["groups"]])
    return queue


def _peeked(row: Mapping[str, Any]) -> PeekedMessage:
    message: PeekedMessage = _build(
        PeekedMessage,
        row,
        body=bytes.fromhex(row["hex"]) if "hex" in row else row.get("text", row.get("body")),
        attrs={name: bytes(each) if isinstance(each, list) else each for name, each in row.get("attrs", {}).items()},
        published_at=datetime.fromtimestamp(row["publishedAt"] / 1000, UTC) if "publishedAt" in row else None,
    )
    return message


class Queues:
    """Available as `client.queues`. A method that changes a queue returns once the change is stored.

    `purge`, `remove`, `redeliver`, `delete` and `delete_group` are not resent after a reconnect. They raise
    DISCONNECTED, and may have taken effect.
    """

    def __init__(self, request: Callable[[int, object], Awaitable[Message]]) -> None:
        self._request = request

    async def _call(self, **params: object) -> Any:
        return (await self._request(0, {name: each for name, each in params.items() if each is not None})).json()

    async def list(self) -> builtins.list[QueueInfo]:
        """Returns all queues with their consumer groups."""
        queues: list[QueueInfo] = []
        after = 0
        while after is not None:
            page = await self._call(show="queues", after=after)
            queues += map(_queue, page["items"])
            after = page.get("next")
        return queues

    async def declare(
        self, code: int, options: Mapping[str, object] | None = None, name: str | None = None, *, discard: bool = False
    ) -> None:
        """Creates a queue that survives restarts, or changes it. `options` are as in the configuration file.

        With `discard`, they apply even if they delete stored messages.
        """
        options = {} if options is None else options
        await self._call(do="declareQueue", code=code, options=options, name=name, discard=discard or None)

    async def delete(self, code: int) -> bool:
        """Deletes a queue with its messages and groups. Returns whether it existed."""
        return bool((await self._call(do="deleteQueue", code=code))["deleted"])

    async def delete_group(self, code: int, group: str) -> bool:
        """Deletes a consumer group and its position. Returns whether it existed."""
        return bool((await self._call(do="deleteGroup", code=code, group=group))["deleted"])

    async def pause_group(self, code: int, group: str) -> bool:
        """Pauses deliveries to a group, even across restarts. Returns `False` if the group was already paused."""
        return bool((await self._call(do="pauseGroup", code=code, group=group))["changed"])

    async def resume_group(self, code: int, group: str) -> bool:
        """Resumes deliveries to a group. Returns `False` if the group was not paused."""
        return bool((await self._call(do="resumeGroup", code=code, group=group))["changed"])

    async def peek(self, code: int, *, after: int = 0, limit: int = 10) -> builtins.list[PeekedMessage]:
        """Returns up to `limit` messages (at most 1,000) with a sequence above `after`, without consuming them."""
        page = await self._call(do="peek", code=code, after=after, limit=limit, exact=True)
        return [_peeked(each) for each in page["items"]]

    async def purge(self, code: int) -> int:
        """Deletes all messages of a queue, and returns their number."""
        return int((await self._call(do="purge", code=code))["purged"])

    async def purge_matching(
        self,
        code: int,
        filter: str,
        *,
        dry_run: bool = False,
        on_progress: Callable[[PurgeResult], object] | None = None,
    ) -> PurgeResult:
        """Deletes the messages that match a filter, except later ones. `on_progress` receives the totals so far.

        Raises FILTER_INVALID for an empty filter, and DISCONNECTED if a restart or takeover interrupts the purge.
        """
        check_listener("on_progress", on_progress)
        purge = Purge(self._call, code, filter, dry_run)
        while True:
            total = await purge.step()
            if on_progress is not None:
                await call_anywhere(functools.partial(on_progress, total), None)
            if purge.is_done:
                return total

    async def remove(self, code: int, sequence: int) -> bool:
        """Deletes one message. Returns whether it existed."""
        return bool((await self._call(do="remove", code=code, sequence=sequence))["removed"])

    async def redeliver(self, code: int, group: str) -> int:
        """Redelivers a group's unacknowledged messages and delayed retries now, and returns their number."""
        return int((await self._call(do="redeliver", code=code, group=group))["redelivered"])

    async def redrive(
        self,
        code: int,
        *,
        filter: str | None = None,
        group: str | None = None,
        to: int | str | None = None,
        limit: int | None = None,
        keep_x_death: bool = False,
        dry_run: bool = False,
        on_progress: Callable[[RedriveResult], object] | None = None,
    ) -> RedriveResult:
        """Moves dead letters back to the groups that failed them. `on_progress` receives the totals so far.

        `to` is the code or name of a queue that receives them instead. The result's `warnings` are also logged.
        `keep_x_death` leaves the `x-death` header of AMQP messages unchanged.
        After QUEUE_FULL, each message is in exactly one of the two queues, so the call can be repeated.
        """
        check_listener("on_progress", on_progress)
        redrive = _Redrive(
            self, code=code, filter=filter, group=group, to=to, limit=limit, keepXDeath=keep_x_death, dryRun=dry_run
        )
        while True:
            total = await redrive.step()
            if on_progress is not None:
                await call_anywhere(functools.partial(on_progress, total), None)
            if redrive.is_done:
                return total


class _Redrive:
    """A redrive as a series of short requests, whose results it adds up."""

    def __init__(self, queues: Queues, **params: Any) -> None:
        self.is_done = False
        self._queues = queues
        self._params = params | {
            "dryRun": check_flag("dry_run", params["dryRun"]),
            "keepXDeath": check_flag("keep_x_death", params["keepXDeath"]) or None,
        }
        self._counts = Counter[str]()
        self._destinations = Counter[tuple[int, str]]()
        self._reasons = Counter[str]()
        self._names: dict[int, str] = {}
        self._warnings: list[str] = []
        self._is_uncertain = False

    async def _send(self, **more: object) -> Any:
        action = "redrive" if self._params["to"] is None else "redriveTo"
        return await self._queues._call(do=action, maxTimeMs=REDRIVE_STEP_MS, **(self._params | more))

    def _warn(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.append(text)
            log.warning("queue %d: %s", self._params["code"], text)

    async def step(self) -> RedriveResult:
        if "step" not in self._params and not self._params["dryRun"]:
            # This request examines nothing. It obtains the ID with which the first step can be repeated.
            opening = await self._send(dryRun=True, after=2**53 - 1, step="")
            self._params |= {"until": opening.get("until"), "step": opening.get("step")}
        try:
            step = await self._send()
        except TrunklineError as error:
            if self._counts["redriven"] and not self._params["dryRun"]:
                bound = "at least " if self._is_uncertain else ""
                error.message += f" (earlier steps moved {bound}{self._counts['redriven']})"
            raise
        self.is_done = "next" not in step
        if step.get("uncertain"):
            has_limit = self._params["limit"] is not None
            self._is_uncertain = True
            self.is_done |= has_limit
            self._warn(f"{UNCERTAIN}; it has stopped because of its limit" if has_limit else UNCERTAIN)
        for warning in step.get("warnings", ()):
            self._warn(warning)
        self._names |= {int(code): name for code, name in step["names"].items()}
        self._params |= {"after": step.get("next"), "until": step.get("until"), "step": step.get("step")}
        if self._params["limit"] is not None:
            self._params["limit"] -= step["redriven"]
        self._counts.update({name: step[name] for name in ("redriven", "skipped", "examined")})
        self._destinations.update({(each["code"], each["group"]): each["messages"] for each in step["destinations"]})
        self._reasons.update({each["reason"]: each["messages"] for each in step["reasons"]})
        totals = {"destinations": dict(self._destinations), "reasons": dict(self._reasons), **self._counts}
        notes = {"names": dict(self._names), "warnings": tuple(self._warnings), "uncertain": self._is_uncertain}
        result: RedriveResult = _build(RedriveResult, step, **totals, **notes)
        return result


class BlockingQueues:
    """Available as `client.queues`. A method that changes a queue returns once the change is stored."""

    def __init__(self, loop: LoopThread, queues: Queues) -> None:
        self._wait = loop.wait
        self._queues = queues

    def list(self) -> builtins.list[QueueInfo]:
        """Returns all queues with their consumer groups."""
        return self._wait(self._queues.list)

    def declare(
        self, code: int, options: Mapping[str, object] | None = None, name: str | None = None, *, discard: bool = False
    ) -> None:
        """Creates a queue that survives restarts, or changes it. `options` are as in the configuration file.

        With `discard`, they apply even if they delete stored messages.
        """
        self._wait(lambda: self._queues.declare(code, options, name, discard=discard))

    def delete(self, code: int) -> bool:
        """Deletes a queue with its messages and groups. Returns whether it existed."""
        return self._wait(lambda: self._queues.delete(code))

    def delete_group(self, code: int, group: str) -> bool:
        """Deletes a consumer group and its position. Returns whether it existed."""
        return self._wait(lambda: self._queues.delete_group(code, group))

    def pause_group(self, code: int, group: str) -> bool:
        """Pauses deliveries to a group, even across restarts. Returns `False` if the group was already paused."""
        return self._wait(lambda: self._queues.pause_group(code, group))

    def resume_group(self, code: int, group: str) -> bool:
        """Resumes deliveries to a group. Returns `False` if the group was not paused."""
        return self._wait(lambda: self._queues.resume_group(code, group))

    def peek(self, code: int, *, after: int = 0, limit: int = 10) -> builtins.list[PeekedMessage]:
        """Returns up to `limit` messages (at most 1,000) with a sequence above `after`, without consuming them."""
        return self._wait(lambda: self._queues.peek(code, after=after, limit=limit))

    def purge(self, code: int) -> int:
        """Deletes all messages of a queue, and returns their number."""
        return self._wait(lambda: self._queues.purge(code))

    def purge_matching(
        self,
        code: int,
        filter: str,
        *,
        dry_run: bool = False,
        on_progress: Callable[[PurgeResult], object] | None = None,
    ) -> PurgeResult:
        """Deletes the messages that match a filter, except later ones. `on_progress` receives the totals so far.

        Raises FILTER_INVALID for an empty filter, and DISCONNECTED if a restart or takeover interrupts the purge.
        """
        check_listener("on_progress", on_progress, plain=True)
        purge = Purge(self._queues._call, code, filter, dry_run)
        while True:
            total = self._wait(purge.step)
            if on_progress is not None:
                on_progress(total)
            if purge.is_done:
                return total

    def remove(self, code: int, sequence: int) -> bool:
        """Deletes one message. Returns whether it existed."""
        return self._wait(lambda: self._queues.remove(code, sequence))

    def redeliver(self, code: int, group: str) -> int:
        """Redelivers a group's unacknowledged messages and delayed retries now, and returns their number."""
        return self._wait(lambda: self._queues.redeliver(code, group))

    def redrive(
        self,
        code: int,
        *,
        filter: str | None = None,
        group: str | None = None,
        to: int | str | None = None,
        limit: int | None = None,
        keep_x_death: bool = False,
        dry_run: bool = False,
        on_progress: Callable[[RedriveResult], object] | None = None,
    ) -> RedriveResult:
        """Moves dead letters back to the groups that failed them. `on_progress` receives the totals so far.

        `to` is the code or name of a queue that receives them instead. The result's `warnings` are also logged.
        `keep_x_death` leaves the `x-death` header of AMQP messages unchanged.
        After QUEUE_FULL, each message is in exactly one of the two queues, so the call can be repeated.
        """
        check_listener("on_progress", on_progress, plain=True)
        redrive = _Redrive(
            self._queues,
            code=code,
            filter=filter,
            group=group,
            to=to,
            limit=limit,
            keepXDeath=keep_x_death,
            dryRun=dry_run,
        )
        while True:
            total = self._wait(redrive.step)
            if on_progress is not None:
                on_progress(total)
            if redrive.is_done:
                return total
