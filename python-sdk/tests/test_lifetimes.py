"""When subscriptions and consumers end, and which event loop may use them."""

import asyncio
import contextlib
import functools

import pytest
from support import KEYED, PLAIN, QUEUE, forever, in_loop, until, wait_until

import trunkline
from trunkline import TrunklineError, sync


def provide_counter(client, code):
    """Provides a stream of three numbers that stays open. Returns the list of running handlers."""
    running = []

    @client.provide(code)
    async def feed():
        running.append(None)
        try:
            for number in range(3):
                yield number
            await forever()
        finally:
            running.pop()

    return running


@pytest.mark.parametrize("events", [False, True])
@pytest.mark.parametrize("exit_by", ["break", "exception", "cancellation"])
@in_loop
async def test_leaving_a_loop_unsubscribes(address, n, exit_by, events, monkeypatch):
    monkeypatch.setattr("trunkline._requests.LOOP_GRACE", 0)

    async def read():
        async for _ in subscription.events() if events else subscription:
            await until(lambda: running)
            if exit_by == "break":
                break
            if exit_by == "exception":
                raise ValueError
            started.set()

    async with trunkline.connect(address) as client:
        running, started = provide_counter(client, PLAIN + n), asyncio.Event()
        subscription = client.subscribe(PLAIN + n)
        task = asyncio.create_task(read())
        if exit_by == "cancellation":
            await started.wait()
            await client.queues.list()
            task.cancel()
        await asyncio.wait([task])
        await until(lambda: not running)
        assert task.cancelled() or isinstance(task.exception(), ValueError | None)
        await subscription.close()
        with pytest.raises(TrunklineError, match="NOT_SUBSCRIBED"):
            await subscription.receive()


@in_loop
async def test_a_subscription_that_is_read_soon_after_its_loop_stays_open(address, n, caplog):
    async with trunkline.connect(address) as client:
        provide_counter(client, PLAIN + n)
        subscription = client.subscribe(PLAIN + n)
        for expected in range(3):
            async for message in subscription:
                assert message.json() == expected
                break
            await client.queues.list()
    assert caplog.text == ""


@in_loop
async def test_a_later_read_subscribes_again_and_reports_the_loss(address, n, caplog, monkeypatch):
    monkeypatch.setattr("trunkline._requests.LOOP_GRACE", 0)
    async with trunkline.connect(address) as client:
        running = provide_counter(client, PLAIN + n)
        subscription = client.subscribe(PLAIN + n)
        async for _ in subscription:
            await until(lambda: subscription._stream.position.sequence == 3)
            break
        await until(lambda: not running)
        assert [(await subscription.receive()).json() for _ in range(5)] == [1, 2, 0, 1, 2]
    assert "opened again" in caplog.text and "history lost" in caplog.text


@pytest.mark.parametrize("group", [{"group": "g"}, {"group": None, "start": "earliest"}])
@pytest.mark.parametrize("waits_between", [False, True])
@in_loop
async def test_a_consumer_continues_after_its_loop(address, n, group, waits_between, monkeypatch):
    monkeypatch.setattr("trunkline._requests.LOOP_GRACE", 0)
    async with trunkline.connect(address) as client:
        # Another group keeps the messages in the queue.
        async with client.consumer(QUEUE + n, group="other") as other:
            await other.accepted()
        await client.publish_many(QUEUE + n, range(4))
        consumer, taken = client.consumer(QUEUE + n, **group), []
        for _ in range(3):
            async for message in consumer:
                taken.append(message)
                break
            await message.ack()
            if waits_between:
                await client.queues.list()
        taken.append(await consumer.receive())
        assert [each.json() for each in taken] == [0, 1, 2, 3]
        await taken[3].ack()


@in_loop
async def test_a_single_read_directly_after_a_loop_keeps_the_consumer_open(address, n):
    async with trunkline.connect(address) as client:
        await client.publish(QUEUE + n, 1)
        consumer = client.consumer(QUEUE + n, group="g")
        async for message in consumer:
            await message.ack()
            break
        publishing = asyncio.create_task(client.publish(QUEUE + n, 2))
        assert (await consumer.receive()).json() == 2
        await publishing


@in_loop
async def test_a_consumer_that_was_stopped_after_its_loop_stays_stopped(address, n):
    async with trunkline.connect(address) as client:
        await client.publish_many(QUEUE + n, range(2))
        consumer = client.consumer(QUEUE + n, group="g")
        async for _ in consumer:
            break
        await client.queues.list()
        consumer.stop()
        assert [each async for each in consumer] == []


@in_loop
async def test_a_subscription_outlasts_its_loops_inside_a_block(address, n):
    async with trunkline.connect(address) as client, client.subscribe(PLAIN + n) as subscription:
        provide_counter(client, PLAIN + n)
        for expected in range(3):
            async for message in subscription:
                assert message.json() == expected
                break
            await client.queues.list()


@in_loop
async def test_single_reads_do_not_unsubscribe(address, n):
    async with trunkline.connect(address) as client:
        provide_counter(client, PLAIN + n)
        subscription = client.subscribe(PLAIN + n)
        assert (await anext(subscription)).json() == 0
        await client.queues.list()
        assert (await anext(subscription.events())).json() == 1
        await client.queues.list()
        assert (await anext(aiter(subscription))).json() == 2


@in_loop
async def test_leaving_the_loop_of_a_consumer_returns_its_other_messages(address, n):
    async with trunkline.connect(address) as client:
        await client.publish_many(QUEUE + n, range(4))
        taken = []
        async for message in client.consumer(QUEUE + n, group="g"):
            taken.append(message)
            if len(taken) == 2:
                break
        async with client.consumer(QUEUE + n, group="g") as other:
            assert sorted([(await other.receive()).json() for _ in range(3)]) == [1, 2, 3]
            assert [each.aborted.is_set() for each in taken] == [False, True]
            with pytest.raises(TrunklineError, match=r"NOT_HELD: .* its loop was left"):
                await taken[1].ack()
            await taken[0].ack()
            (queue,) = [each for each in await client.queues.list() if each.code == QUEUE + n]
            assert len(queue.groups[0].members) == 1


def fail_once(seen, message):
    seen.append(message.deliveries)
    if message.deliveries == 1:
        raise ConnectionError


@pytest.mark.parametrize("consumer", ["new", "kept", "block"])
@in_loop
async def test_a_restarted_loop_gets_the_job_on_which_it_failed(address, n, consumer):
    async with trunkline.connect(address) as client, contextlib.AsyncExitStack() as stack:
        await client.publish(QUEUE + n, "job")
        seen, kept = [], None if consumer == "new" else client.consumer(QUEUE + n, group="g")
        if consumer == "block":
            await stack.enter_async_context(kept)
        for _ in range(2):
            with contextlib.suppress(ConnectionError):
                async for message in kept or client.consumer(QUEUE + n, group="g"):
                    fail_once(seen, message)
                    await message.ack()
                    break
        assert seen == [1, 2]


@pytest.mark.parametrize("consumer", ["new", "kept", "block"])
@in_loop
async def test_a_restarted_blocking_loop_gets_the_job_on_which_it_failed(address, n, consumer):
    def work():
        seen, kept = [], None if consumer == "new" else client.consumer(QUEUE + n, group="g")
        with kept if consumer == "block" else contextlib.nullcontext():
            for _ in range(2):
                with contextlib.suppress(ConnectionError):
                    for message in kept or client.consumer(QUEUE + n, group="g"):
                        fail_once(seen, message)
                        message.ack()
                        break
        return seen

    with sync.connect(address) as client:
        client.publish(QUEUE + n, "job")
        assert await asyncio.to_thread(work) == [1, 2]


@in_loop
async def test_a_block_can_settle_a_message_after_its_loop(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as jobs:
        await client.publish_many(QUEUE + n, range(2))
        for expected in range(2):
            async for message in jobs:
                assert message.json() == expected
                break
            await client.queues.list()
            await message.ack()


def test_a_blocking_loop_unsubscribes_unless_the_subscription_is_kept(address, n):
    with sync.connect(address) as client:
        running = provide_counter(client, PLAIN + n)
        kept = client.subscribe(PLAIN + n)
        for expected in range(2):
            for message in kept:
                assert message.json() == expected
                break
        kept.close()
        wait_until(lambda: not running)
        for _ in client.subscribe(PLAIN + n):
            assert running
            break
        wait_until(lambda: not running)


@in_loop
async def test_a_call_from_another_loop_or_thread_is_rejected(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as consumer:
        await client.publish(QUEUE + n, "job")
        message, subscription, table = await consumer.receive(), client.subscribe(PLAIN + n), client.table(KEYED + n)
        awaited = [
            *(functools.partial(each, QUEUE + n, "x") for each in (client.publish, client.request)),
            functools.partial(client.consume, QUEUE + n, print),
            functools.partial(consumer.run, print),
            functools.partial(consumer.fetch, 1),
            functools.partial(anext, subscription.events()),
            *(client.serve_forever, client.close, client.queues.list, message.ack, table.ready, table.close),
            *(subscription.receive, subscription.accepted, subscription.close, consumer.receive, consumer.close),
        ]
        plain = [
            *(functools.partial(each, PLAIN + n) for each in (client.subscribe, client.table, client.consumer)),
            functools.partial(client.provide(PLAIN + n), forever),
        ]
        for call in (*plain, *(lambda each=each: asyncio.run(each()) for each in awaited)):
            with pytest.raises(TrunklineError, match=r"STATE_INVALID: .* event loop"):
                await asyncio.to_thread(call)
        await message.ack()
        await asyncio.to_thread(consumer.stop)
        assert [each async for each in consumer] == []


def test_a_client_belongs_to_the_loop_that_connects_it(address, n):
    connecting = trunkline.connect(address)
    with asyncio.Runner() as runner:
        client = runner.run(connecting.__aenter__())
        client.provide(PLAIN + n)(lambda: "answer")
        assert runner.run(client.request(PLAIN + n)).text() == "answer"
    with pytest.raises(TrunklineError, match="STATE_INVALID"):
        asyncio.run(client.request(PLAIN + n))
    asyncio.run(client.close())
