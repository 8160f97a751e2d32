"""Decides when the query of a stream runs (PROTOCOL.md §53.2)."""

import asyncio
import math
import random
from collections import OrderedDict
from typing import Literal, TypeAlias

# Runs that nothing waits for must leave the database's connections to commands.
MAX_RUNS = 4
# Slow safety reruns must not take every place from announced runs.
MAX_SAFETY_RUNS = 2
# A late run of an authorizer pauses the subscriptions of a member, and a late safety rerun prolongs access.
MAX_DECISIONS = 32
# Safety reruns are spread over this last part of their interval, so that streams which began together drift apart.
SPREAD = 1 / 4

# Why the next run is due, in ascending order of urgency:
# - safety: the interval has passed.
# - announced: an invalidation has arrived, or a safety rerun has waited for another interval.
# - awaited: a command or a new subscriber waits for it, so it is exempt from the `RunLimit`.
Due: TypeAlias = Literal["no", "safety", "announced", "awaited"]


class RunLimit:
    """Limits the runs of a provider's queries that no command or new subscriber waits for.

    The services take turns, and one without a run in progress may exceed the limit, so that a blocked query does not
    stop the others.
    """

    def __init__(self, *, is_for_authorizers: bool = False) -> None:
        self._is_for_authorizers = is_for_authorizers
        # The waiting queries by service. The service whose turn is next comes first.
        self._announced: dict[int, OrderedDict[Schedule, None]] = {}
        self._safety: dict[int, OrderedDict[Schedule, None]] = {}
        # Whether each run in progress is a safety rerun.
        self._running: dict[Schedule, bool] = {}
        self._is_scheduled = False

    def add(self, schedule: "Schedule", *, is_safety: bool) -> None:
        """Adds a query to a queue, or moves it from the other one."""
        _leave(self._announced if is_safety else self._safety, schedule)
        (self._safety if is_safety else self._announced).setdefault(schedule.service, OrderedDict())[schedule] = None
        self._start_soon()

    def remove(self, schedule: "Schedule") -> None:
        """Takes a query out of its queue, or frees the place of its run."""
        _leave(self._announced, schedule)
        _leave(self._safety, schedule)
        if self._running.pop(schedule, None) is not None:
            self._start_soon()

    def _start_soon(self) -> None:
        # The invalidations that arrive together then cause one run.
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._start_runs)

    def _start_runs(self) -> None:
        self._is_scheduled = False
        while self._start_next(is_safety=False) or self._start_next(is_safety=True):
            pass

    def _is_full(self, *, is_safety: bool) -> bool:
        runs, safety_runs = len(self._running), sum(self._running.values())
        if self._is_for_authorizers:
            return (safety_runs if is_safety else runs - safety_runs) >= MAX_DECISIONS
        return runs >= MAX_RUNS or (is_safety and safety_runs >= MAX_SAFETY_RUNS)

    def _start_next(self, *, is_safety: bool) -> bool:
        is_full = self._is_full(is_safety=is_safety)
        if is_safety and is_full:
            return False
        queues = self._safety if is_safety else self._announced
        busy = {each.service for each in self._running} if is_full else set()
        service = next((each for each in queues if each not in busy), None)
        if service is None:
            return False
        queue = queues.pop(service)
        schedule, _ = queue.popitem(last=False)
        if queue:
            queues[service] = queue
        self._running[schedule] = is_safety
        schedule.start()
        return True


def _leave(queues: dict[int, OrderedDict["Schedule", None]], schedule: "Schedule") -> None:
    if (queue := queues.get(schedule.service)) is not None:
        queue.pop(schedule, None)
        if not queue:
            del queues[schedule.service]


class Schedule:
    """Admits the runs of one stream, one at a time. The first one starts at once."""

    def __init__(self, limit: RunLimit, interval: float, service: int) -> None:
        self.service = service
        self._limit = limit
        self._interval = interval
        self._due: Due = "no"
        # The token of the latest invalidation, and the one that the current or last run confirms.
        self._token = 0
        self._covered = 0
        # Is set from the admission of a run until its end.
        self._admitted = asyncio.Event()
        self._admitted.set()
        self._timer: asyncio.TimerHandle | None = None

    def on_outdated(self, token: int) -> None:
        self._token = token
        if self._due != "awaited":
            self._set_due("announced")

    def on_flush(self, token: int) -> None:
        if min(token, self._token) > self._covered:
            self._set_due("awaited")

    def start(self) -> None:
        self._stop_timer()
        self._admitted.set()

    async def begin_run(self) -> tuple[int, bool]:
        """Waits for the next run. Returns the token that it confirms, and whether it is a safety rerun."""
        await self._admitted.wait()
        is_safety = self._due == "safety"
        self._covered, self._due = self._token, "no"
        return self._covered, is_safety

    def end_run(self) -> None:
        self._admitted.clear()
        self._limit.remove(self)
        if self._interval < math.inf:
            self._start_timer(self._interval * (1 - SPREAD * random.random()))
        self._set_due(self._due)

    def close(self) -> None:
        self._stop_timer()
        self._limit.remove(self)

    def _set_due(self, due: Due) -> None:
        self._due = due
        if due == "no" or self._admitted.is_set():
            return
        if due == "awaited":
            self._limit.remove(self)
            self.start()
        else:
            self._limit.add(self, is_safety=due == "safety")

    def _on_timer(self) -> None:
        if self._due == "no":
            self._start_timer(self._interval)
        self._set_due("safety" if self._due == "no" else "announced")

    def _start_timer(self, seconds: float) -> None:
        self._timer = asyncio.get_running_loop().call_later(seconds, self._on_timer)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
