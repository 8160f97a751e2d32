"""Keeps the latest value of each key of a stream, and resynchronizes after a loss (PROTOCOL.md §28.2 and §31)."""

import asyncio
import random
import weakref
from collections.abc import Callable, Iterable
from time import monotonic
from typing import Any, Literal, TypeAlias, TypedDict

from . import _payloads as payloads
from ._errors import (
    MAX_U32,
    TrunklineError,
    check_callable,
    check_integer,
    check_keywords,
    incomplete_answer,
    log,
    timed_out,
)
from ._failures import is_interrupt
from ._messages import Gap, Message, SnapshotEnd, Status
from ._params import encode_params
from ._requests import RequestTable
from ._same_value import is_same_value
from ._session import decode as decode_payload
from ._skipping import SKIPPED
from ._subscribing import Stream, SubscribeOptions
from ._wire import Frame, LoadPhase, Route, Run, Type

TableStatus: TypeAlias = Literal["loading", "live", "stale", "ended"]

# The backoff before a table subscribes again, and the time without trouble after which it starts over, in seconds.
FIRST_DELAY = 0.2
LONGEST_DELAY = 30
STABLE_AFTER = 10
# Seconds for which a table waits for an end-of-keys marker that the dispatcher does not expect.
MARK_WAIT = 60

LOADING = "waiting for the provider to send the current state"
RELOADING = "waiting for the current state"
LOST = "responses were lost, or the dispatcher does not retain all keys"
UNCONFIRMED = (
    'the source has not sent every row again: if it omits deleted rows, declare its "snapshot"; '
    'set "loadWait" to "0s" if it sends only changes'
)
UNDECODED = "some values cannot be decoded"


class TableOptions(TypedDict, total=False):
    filter: str
    """A CEL expression that selects the values. A key whose value stops matching is deleted."""
    rate: int
    """Most updates per second and key. The service must allow the return handler `latest`."""
    overflow: Literal["dropOldest", "latest", "disconnect", "block"]
    """What the dispatcher does when the client falls behind. Default: the service's first policy."""
    max_keys: int
    """A table with more keys ends with LIMIT_EXCEEDED. Default: 1,000,000."""


class _Feed(Stream):
    """One subscription of a table. It buffers nothing, so the table's status never runs ahead of its contents."""

    def __init__(self, state: "TableState", params: bytes, options: SubscribeOptions) -> None:
        super().__init__(state.requests, state.code, params, options)
        self._state = state
        self._request.accepted_before = state.was_accepted

    def on_accepted(self, route: Route, accepted: payloads.Accepted) -> None:
        self._state.was_accepted = True
        if accepted.table:
            self._state.on_load(LoadPhase.LOADING if accepted.loading else LoadPhase.COMPLETE)
            super().on_accepted(route, accepted)
        else:
            text = f"service {self.code} does not retain its keys, so a table would be incomplete"
            self.finish(TrunklineError._of_call("OPTION_INVALID", f'{text}: set "keep": "lastPerKey"'), cancel=True)

    def on_frame(self, frame: Frame) -> None:
        if frame.type != Type.LOAD:
            super().on_frame(frame)
        elif frame.route.sequence in (LoadPhase.COMPLETE, LoadPhase.LOADING, LoadPhase.ASSUMED) and not self.is_ended:
            status = decode_payload(payloads.Status, frame) or payloads.Status()
            self._state.on_load(LoadPhase(frame.route.sequence), status.reason, status.silent)

    def _emit(self, event: Status | Gap | SnapshotEnd) -> None:
        if not self.is_ended:
            self._state.on_event(event)

    def _deliver(self, messages: list[Message], run: Run) -> None:
        self._state.on_messages(messages)

    def finish(self, failure: TrunklineError | None, *, cancel: bool = False) -> None:
        super().finish(failure, cancel=cancel)
        self._state.on_ended(self, failure)


class Watcher:
    """What one reader of `changes()` has not seen yet."""

    def __init__(self, keys: Iterable[str]) -> None:
        # Whether the reader knows each changed key. A key that comes and goes unseen is no change.
        self.keys = dict.fromkeys(keys, False)
        self.status: tuple[TableStatus, str] | None = None


class TableState:
    def __init__(
        self,
        requests: RequestTable,
        code: int,
        params: object,
        decode: Callable[[Message], object] | None,
        options: TableOptions,
    ) -> None:
        check_keywords("table", options, TableOptions)
        self.requests = requests
        self.code = code
        self.params = params
        self.rows: dict[str, Any] = {}
        # The status and its reason change together, because other threads read them.
        self.status: tuple[TableStatus, str] = ("loading", LOADING)
        self.error: TrunklineError | None = None
        self.on_finished: Callable[[TableState], None] = lambda _: None
        self._decode = Message.json if decode is None else decode
        check_callable("decode", self._decode, plain=True)
        self._max_keys = check_integer("max_keys", options.get("max_keys", 1_000_000), 1, MAX_U32)
        self._params = encode_params(params)
        self._options = _subscribe_options(options)
        self._feed: _Feed | None = None
        # Receives the responses. It differs from `rows` while a new state is incomplete.
        self._target = self.rows
        self._undecoded: set[str] = set()
        # A new subscription has no position, so it reports an earlier acceptance itself (M-150).
        self.was_accepted = False
        self._has_loaded = False
        self._has_snapshot = False
        # What the dispatcher has reported about the provider's state.
        self._phase = LoadPhase.COMPLETE
        # Its explanation of why the load cannot finish, if it has one.
        self._obstacle = ""
        # Whether the provider has marked the end of the previous state, which a restarted dispatcher does not know.
        self._expects_mark = False
        self._mark_wait: asyncio.TimerHandle | None = None
        # Whether only a source's wait has ended the load, which shows nothing about the rows that it lacks.
        self._is_silent = False
        # The keys from before a disconnection that the dispatcher has not sent since, and may never have had.
        self._unconfirmed: set[str] = set()
        self._has_gap = False
        # Whether there has been a gap since the state was last complete, which explains the wait.
        self._has_had_gap = False
        # Whether a gap has followed the snapshot, so that only another subscription can complete the new state.
        self._is_torn = False
        self._is_complete = False
        # Why the current subscription is not live.
        self._outage = ""
        self._subscribed_at = 0.0
        self._was_live = False
        self._delay = FIRST_DELAY
        # The delay after a subscription with which the table was live.
        self._relapse_delay = FIRST_DELAY
        self._retry: asyncio.TimerHandle | None = None
        self._watchers: weakref.WeakSet[Watcher] = weakref.WeakSet()
        self._changed = asyncio.Event()

    @property
    def is_ended(self) -> bool:
        return self.status[0] == "ended"

    def subscribe(self) -> None:
        previous, self._feed = self._feed, _Feed(self, self._params, self._options)
        self._stop_retry()
        self._stop_mark_wait()
        self._subscribed_at = monotonic()
        self._was_live = False
        self._target = {}
        self._undecoded.clear()
        self._has_snapshot = self._has_gap = self._is_torn = False
        self._phase = LoadPhase.COMPLETE
        self._update_status()
        self.requests.add(self._feed)
        # The previous subscription ends last, so that the dispatcher keeps the stream and its retained keys.
        if previous is not None:
            previous.close()

    # ---- Calls from the subscription ----

    def on_messages(self, messages: list[Message]) -> None:
        for message in messages:
            try:
                key = message.key
            except TrunklineError as error:
                log.error("table of service %d: %s", self.code, error)
                self._on_loss()
                continue
            self._apply(key, message)
            if len(self._target) + len(self._undecoded) > self._max_keys:
                text = f"the table has more than {self._max_keys} keys (max_keys)"
                self.finish(TrunklineError._of_call("LIMIT_EXCEEDED", text))
            if self.is_ended:
                return
        self._update_status()

    def _apply(self, key: str, message: Message) -> None:
        target = self._target
        existed = key in target
        if self._unconfirmed:
            self._unconfirmed.discard(key)
        if message.removed:
            target.pop(key, None)
            self._undecoded.discard(key)
        else:
            try:
                target[key] = self._decode(message)
                self._undecoded.discard(key)
            except BaseException as error:
                if key not in self._undecoded:
                    log.exception("table of service %d: the value of the key %r cannot be decoded", self.code, key)
                self._undecoded.add(key)
                self._update_status()
                target.pop(key, None)
                if is_interrupt(error):
                    raise
        if target is self.rows and self._watchers:
            self._record(key, existed)

    def _record(self, key: str, existed: bool) -> None:
        for watcher in self._watchers:
            if not watcher.keys.setdefault(key, existed) and key not in self.rows:
                del watcher.keys[key]

    def on_event(self, event: Status | Gap | SnapshotEnd) -> None:
        if isinstance(event, Gap):
            if event.reason == SKIPPED:
                return
            self._has_had_gap = True
            # The dispatcher repairs a loss at the provider within this subscription.
            if event.reason != "source" or self._phase != LoadPhase.LOADING:
                self._on_loss()
        elif isinstance(event, SnapshotEnd):
            self._has_snapshot = True
            self._review()
        else:
            self._outage = "" if event.state == "live" else event.reason or event.state
            if event.state == "disconnected":
                # A resumed subscription would get only the changes, which do not always make up the state.
                self._unconfirmed = set(self.rows)
                self.subscribe()
        self._update_status()

    def on_load(self, phase: LoadPhase, obstacle: str = "", is_silent: bool = False) -> None:
        self._is_silent = is_silent
        self._obstacle = obstacle
        if phase == self._phase:
            self._update_status()
            return
        self._phase = phase
        if phase == LoadPhase.LOADING and self._has_loaded and self._target is self.rows:
            self._target = self.rows.copy()
        self._stop_mark_wait()
        if phase == LoadPhase.ASSUMED and self._expects_mark:
            self._mark_wait = self.requests.owner.loop.call_later(MARK_WAIT, self._on_mark_overdue)
        self._review()
        self._update_status()

    def _on_mark_overdue(self) -> None:
        self._expects_mark = False
        self._review()
        self._update_status()

    def _stop_mark_wait(self) -> None:
        if self._mark_wait is not None:
            self._mark_wait.cancel()
            self._mark_wait = None

    def _review(self) -> None:
        """Shows the new state once it is complete. A table that has nothing to keep shows the keys as they arrive."""
        if self._has_snapshot:
            awaits_mark = self._expects_mark and not self._is_silent
            is_loading = awaits_mark if self._phase == LoadPhase.ASSUMED else self._phase == LoadPhase.LOADING
            is_whole = not is_loading and not self._is_torn
            if is_whole:
                self._expects_mark = self._phase == LoadPhase.COMPLETE
                self._settle_unconfirmed()
            if is_whole or not (self._has_loaded or self.rows):
                self._show_target()
            self._has_loaded |= is_whole
            self._has_had_gap &= not is_whole

    def _settle_unconfirmed(self) -> None:
        """Keeps the earlier rows that only a source's silence has omitted, and otherwise deletes them."""
        if self._is_silent and self._phase == LoadPhase.ASSUMED:
            self._target.update({key: self.rows[key] for key in self._unconfirmed})
        elif self._unconfirmed:
            self._target = {key: value for key, value in self._target.items() if key not in self._unconfirmed}
            self._unconfirmed.clear()

    def _show_target(self) -> None:
        before, target = self.rows, self._target
        if target is before:
            return
        changed = list(before.keys() - target.keys())
        for key, value in target.items():
            if key in before and is_same_value(before[key], value):
                target[key] = before[key]
            else:
                changed.append(key)
        self.rows = target
        if self._watchers:
            for key in changed:
                self._record(key, key in before)

    def on_ended(self, feed: _Feed, failure: TrunklineError | None) -> None:
        if feed is not self._feed:
            return
        self._feed = None
        if failure is not None and failure.retryable:
            self._outage = failure.message or failure.code
            self._unconfirmed = set(self.rows)
            self._retry_later()
            self._update_status()
        elif failure is None and not self._has_gap and self._has_snapshot:
            # A stream that has completed has sent its whole state.
            self._show_target()
            self._is_complete = not self._undecoded
            error = None if self._is_complete else TrunklineError._of_call("BODY_INVALID", UNDECODED)
            self.finish(error, "the stream has completed")
        else:
            if failure is not None and failure.code == "FORBIDDEN":
                self.empty()
            self.finish(failure or incomplete_answer("history"))

    def _on_loss(self) -> None:
        self._has_gap = True
        self._is_torn = self._has_snapshot
        self._retry_later()
        self._update_status()

    def _retry_later(self) -> None:
        if self._retry is None:
            if monotonic() - self._subscribed_at > STABLE_AFTER:
                self._delay = self._relapse_delay = FIRST_DELAY
            # The attempts of an outage that has ended say nothing about the next failure.
            if self._was_live:
                self._delay = self._relapse_delay
                self._relapse_delay = min(LONGEST_DELAY, self._delay * 2)
            self._retry = self.requests.owner.loop.call_later(self._delay * random.uniform(0.5, 1), self.subscribe)
            self._delay = min(LONGEST_DELAY, self._delay * 2)

    def _stop_retry(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None

    def _update_status(self) -> None:
        if self.is_ended:
            return
        has_loss = self._has_gap or self._has_had_gap
        if not self._has_loaded:
            self.status = ("loading", self._outage or self._obstacle or (LOST if has_loss else LOADING))
        elif self._outage or self._obstacle:
            self.status = ("stale", self._outage or self._obstacle)
        elif has_loss:
            self.status = ("stale", LOST)
        elif self._target is not self.rows:
            self.status = ("stale", RELOADING)
        elif self._unconfirmed:
            self.status = ("stale", UNCONFIRMED)
        else:
            self.status = ("stale", UNDECODED) if self._undecoded else ("live", "")
            self._was_live = self._was_live or not self._undecoded
        self._changed.set()

    def empty(self) -> None:
        """Deletes all rows of a table that is about to end."""
        self._target = {}
        self._show_target()

    def finish(self, failure: TrunklineError | None, reason: str = "the table was closed") -> None:
        if self.is_ended:
            return
        self.error = failure
        self.status = ("ended", reason if failure is None else failure.message or failure.code)
        if failure is not None:
            log.warning("the table of service %d has ended: %s", self.code, failure)
        feed, self._feed = self._feed, None
        if feed is not None:
            feed.close()
        self._stop_retry()
        self._stop_mark_wait()
        self._changed.set()
        self.on_finished(self)

    # ---- Calls from the application ----

    async def _wait_for_change(self) -> None:
        self._changed.clear()
        await self._changed.wait()

    async def wait_ready(self, timeout: float | None) -> None:
        self.requests.owner.check()
        try:
            async with asyncio.timeout(timeout):
                while self.status[0] in ("loading", "stale"):
                    await self._wait_for_change()
        except TimeoutError:
            status, reason = self.status
            text = f"the table of service {self.code} is still {status} after {timeout} s"
            raise timed_out(f"{text}: {reason}" if reason else text) from None
        if self.is_ended and not self._is_complete:
            raise self.error or TrunklineError._of_call("CLOSED", self.status[1])

    def watch(self) -> Watcher:
        self.requests.owner.check()
        watcher = Watcher(self.rows)
        self._watchers.add(watcher)
        return watcher

    async def next_change(self, watcher: Watcher) -> frozenset[str] | None:
        """Waits for changed keys or another status. Returns `None` once the watcher has seen the end."""
        self.requests.owner.check()
        while not watcher.keys and watcher.status == self.status:
            if self.error is not None:
                raise self.error
            if self.is_ended:
                return None
            await self._wait_for_change()
        keys, watcher.keys = watcher.keys, {}
        watcher.status = self.status
        return frozenset(keys)


def _subscribe_options(options: TableOptions) -> SubscribeOptions:
    # The client's role may have a filter too, and the service's default return handler may divide the responses.
    result: SubscribeOptions = {"filter": options.get("filter", ""), "removals": True, "return_handler": "broadcast"}
    if "rate" in options:
        result |= {"return_handler": "latest", "rate": options["rate"]}
    if "overflow" in options:
        result["overflow"] = options["overflow"]
    return result
