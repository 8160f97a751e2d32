"""One `for` or `async for` loop over a consumer."""

from ._deliveries import Deliveries, Delivery
from ._threads import post


class Iteration:
    """Tracks the message on which the body of a loop is working."""

    def __init__(self, source: Deliveries, *, in_block: bool) -> None:
        self._source = source
        self._in_block = in_block
        self._current: Delivery | None = None
        self._is_new = True

    async def next(self) -> Delivery | None:
        source = self._source
        source.table.owner.check()
        if self._is_new:
            self._is_new = False
            source.reject_left()
        if self._current is not None:
            source.report_end(self._current)
            self._current = None
        delivery = self._current = await source.take()
        if delivery is not None:
            delivery.is_running = True
        return delivery

    def leave(self) -> None:
        """Called from any thread when the application has released the loop's iterator.

        Python does not tell `break` from an exception. A `with` block may settle a batch after `break`, so its message
        is rejected only when the next loop starts or the block ends.
        """
        source, delivery = self._source, self._current
        if delivery is None or source.table.owner.is_gone:
            return
        source.left.append(delivery)
        post(source.table.owner.loop, source.report_end, delivery)
        if not self._in_block:
            post(source.table.owner.loop, source.reject_left)
