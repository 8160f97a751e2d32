"""Times out many waits with few timers. A timer for each call would add a sixth to its cost."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from typing import TypeAlias

Expire: TypeAlias = Callable[[], None]


class Deadlines:
    """Waits with equal timeouts expire in the order in which they began, so only the first of them needs a timer."""

    def __init__(self) -> None:
        # By timeout, the deadline of each wait, and the timer.
        self._waits: dict[float, OrderedDict[Expire, float]] = {}
        self._timers: dict[float, asyncio.TimerHandle] = {}

    def add(self, timeout: float, expire: Expire) -> float:
        """Returns the deadline, in the time of the running loop."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        if (waits := self._waits.get(timeout)) is None:
            waits = self._waits[timeout] = OrderedDict()
            self._timers[timeout] = loop.call_at(deadline, self._on_timer, timeout, deadline)
        waits[expire] = deadline
        return deadline

    def remove(self, timeout: float, expire: Expire) -> None:
        waits = self._waits.get(timeout)
        if waits is not None and waits.pop(expire, None) is not None and not waits:
            del self._waits[timeout]
            self._timers.pop(timeout).cancel()

    def _on_timer(self, timeout: float, due: float) -> None:
        loop = asyncio.get_running_loop()
        # A timer can fire slightly before its time.
        now = max(due, loop.time())
        while waits := self._waits.get(timeout):
            expire, deadline = next(iter(waits.items()))
            if deadline > now:
                # `expire` may have added a wait with a new timer.
                self._timers[timeout].cancel()
                self._timers[timeout] = loop.call_at(deadline, self._on_timer, timeout, deadline)
                return
            self.remove(timeout, expire)
            expire()
