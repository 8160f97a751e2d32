"""Queues with an order per key."""

import asyncio

import pytest
from support import in_loop, until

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


IMPATIENT = [{"code": 1, "kind": "queue", "order": "key", "ackTimeout": "100ms", "retry": "immediate"}]


@pytest.mark.parametrize("acks", [False, True])
@in_loop
async def test_a_key_waits_for_a_handler_that_has_timed_out(start_dispatcher, acks):
    log, may_end = [], asyncio.Event()

    async def handle(message):
        log.append(message.text())
        if len(log) == 1:
            await message.aborted.wait()
            # The dispatcher has requeued all that it will before it delivers this job.
            await client.publish(1, "b1", key="b")
            await may_end.wait()
            log.append("ended")
            if acks:
                await message.ack()
        elif message.key == "b":
            may_end.set()

    async with trunkline.connect(start_dispatcher(services=IMPATIENT).address) as client:
        await client.publish_many(1, [Publication(body, key="a") for body in ("a1", "a2")])
        worker = asyncio.create_task(client.consume(1, handle, group="g", concurrency=3))
        await until(lambda: "a2" in log)
    await asyncio.wait([worker])
    assert list(dict.fromkeys(log)) == ["a1", "b1", "ended", "a2"]
    assert (log.count("a1") == 1) == acks


@in_loop
async def test_a_loop_frees_a_key_by_reading_on_and_can_acknowledge_late(start_dispatcher):
    async with trunkline.connect(start_dispatcher(services=IMPATIENT).address) as client:
        await client.publish_many(1, [Publication(body, key="a") for body in ("a1", "a2")])
        async with client.consumer(1, group="g") as jobs:
            await (await anext(jobs)).aborted.wait()
            again = await anext(jobs)
            await again.aborted.wait()
            await again.ack()
            assert (again.text(), again.deliveries, (await anext(jobs)).text()) == ("a1", 2, "a2")
