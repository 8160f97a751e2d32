import asyncio
import functools

from support import PATIENCE, in_loop, until

from trunkline._deadlines import Deadlines


@in_loop
async def test_each_wait_expires_at_its_own_deadline_unless_it_is_removed():
    deadlines, loop, expired = Deadlines(), asyncio.get_running_loop(), {}

    def record(name):
        expired[name] = loop.time()

    waits = {name: functools.partial(record, name) for name in ("removed", "long", "first", "second")}
    deadlines.add(0.02, waits["removed"])
    deadlines.add(PATIENCE, waits["long"])
    due = {"first": deadlines.add(0.02, waits["first"])}
    deadlines.remove(0.02, waits["removed"])
    await asyncio.sleep(0.01)
    due["second"] = deadlines.add(0.02, waits["second"])
    await until(lambda: "second" in expired)
    assert list(expired) == ["first", "second"]
    assert all(expired[name] >= deadline - 0.001 for name, deadline in due.items())
    deadlines.remove(PATIENCE, waits["long"])
    assert deadlines._waits == deadlines._timers == {}
