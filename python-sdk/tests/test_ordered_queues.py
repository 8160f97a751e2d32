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
async def test_a_single_read_can_acknowledge_late(start_dispatcher):
    async with trunkline.connect(start_dispatcher(services=IMPATIENT).address) as client:
        await client.publish_many(1, [Publication(body, key="a") for body in ("a1", "a2")])
        async with client.consumer(1, group="g") as jobs:
            await (await anext(jobs)).aborted.wait()
            again = await anext(jobs)
            await again.aborted.wait()
            await again.ack()
            assert (again.text(), again.deliveries, (await anext(jobs)).text()) == ("a1", 2, "a2")


@pytest.mark.parametrize("read", ["fetch", "loop"])
@in_loop
async def test_the_timeout_frees_the_key_of_a_task_that_has_not_settled(start_dispatcher, read):
    async with trunkline.connect(start_dispatcher(services=IMPATIENT).address) as client:
        await client.publish(1, "a1", key="a")
        async with client.consumer(1, group="g", concurrency=10) as jobs:
            loop = aiter(jobs)
            for attempt in (1, 2):
                [message] = await jobs.fetch(10) if read == "fetch" else [await anext(loop)]
                assert (message.text(), message.deliveries) == ("a1", attempt)


@in_loop
async def test_a_key_waits_for_the_body_of_a_loop_that_has_timed_out(start_dispatcher):
    async with trunkline.connect(start_dispatcher(services=IMPATIENT).address) as client:
        await client.publish(1, "a1", key="a")
        async with client.consumer(1, group="g") as jobs:
            async for message in jobs:
                await message.aborted.wait()
                other = client.consumer(1, group="g")
                await client.publish(1, "b1", key="b")
                first = await other.receive()
                await first.ack()
                break
            assert (first.text(), (await other.receive()).text()) == ("b1", "a1")


@pytest.mark.parametrize(
    ("queue", "options", "limit"), [({"rate": "1000/1s"}, {}, "concurrency (1)"), ({}, {"window": 1}, "window (1)")]
)
@in_loop
async def test_a_read_warns_once_if_unsettled_messages_fill_all_places(start_dispatcher, caplog, queue, options, limit):
    async with trunkline.connect(start_dispatcher(services=[{"code": 1, "kind": "queue", **queue}]).address) as client:
        await client.publish_many(1, [Publication(body) for body in range(4)])
        async with client.consumer(1, group="g", **options) as jobs:
            acknowledged = asyncio.create_task((await jobs.receive()).ack())
            message = await jobs.receive()
            await acknowledged
            assert limit not in caplog.text
            for _ in range(2):
                following = asyncio.create_task(jobs.receive())
                await until(lambda: limit in caplog.text)
                await message.ack()
                message = await following
    assert (message.json(), caplog.text.count(limit)) == (3, 1)
