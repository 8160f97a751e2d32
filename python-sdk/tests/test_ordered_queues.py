"""Queues with an order per key."""

from support import in_loop

import trunkline
from trunkline import Publication


@in_loop
async def test_a_group_reports_its_held_messages(start_dispatcher):
    address = start_dispatcher(services=[{"code": 1, "kind": "queue", "order": "key"}]).address
    async with trunkline.connect(address) as client:
        await client.publish_many(1, [Publication(body, key=key) for body, key in enumerate("aab")])
        async with client.consumer(1, group="g", concurrency=2) as jobs:
            started = [(await anext(jobs)).json() for _ in range(2)]
            [group] = (await client.queues.list())[0].groups
        assert (started, group.held, group.blocked_key["key"]) == ([0, 2], 1, "a")
