"""Queues with an order per key."""

from support import in_loop

import trunkline
from trunkline import Publication


@in_loop
async def test_a_group_reports_its_held_messages(start_dispatcher):
    address = start_dispatcher(services=[{"code": 1, "kind": "queue", "order": "key"}]).address
    async with trunkline.connect(address) as client:
        await client.publish_many(1, [Publication(body, key=key) for body, key in enumerate("aab")])
        seen = []
        async for message in client.consume(1, group="g", ack="manual"):
            seen.append(message.json())
            if len(seen) == 2:
                [group] = (await client.queues.list())[0].groups
                break
        assert (seen, group.held, group.blocked_key["key"]) == ([0, 2], 1, "a")
