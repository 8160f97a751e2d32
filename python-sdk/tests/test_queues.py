"""Publishers and consumers in the asyncio API."""

import asyncio
import signal
import threading
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from support import IMPATIENT_QUEUE, QUEUE, in_loop, until

import trunkline
from trunkline import Publication, PublishManyError, TrunklineError
from trunkline._deliveries import _reason_of
from trunkline._messages import Gap
from trunkline._resume_position import ResumePosition


@in_loop
async def test_a_message_keeps_its_metadata_and_its_id_is_stored_once(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as consumer:
        options = {
            "key": "k",
            "attrs": {"a": 1.5},
            "content_type": "text/plain",
            "id": "one",
            "ttl": 600,
            "delay": 0.01,
        }
        assert [await client.publish(QUEUE + n, "text", **options) for _ in range(2)] == [1, 1]
        message = await anext(consumer)
        assert (message.text(), message.key, message.attrs, message.id) == ("text", "k", {"a": 1.5}, "one")
        assert (message.content_type, message.deliveries, message.redelivered) == ("text/plain", 1, False)
        assert abs((datetime.now(UTC) - message.published_at).total_seconds()) < 600
        await message.extend(5)
        await message.nack(delay=0, reason="later")
        again = await anext(consumer)
        assert (again.sequence, again.deliveries, again.redelivered) == (1, 2, True)
        await again.ack()
        for settled in (message, again):
            with pytest.raises(TrunklineError, match="NOT_HELD"):
                await settled.ack()


@in_loop
async def test_publish_many_waits_for_capacity_and_keeps_the_order(address, n, monkeypatch):
    monkeypatch.setattr("trunkline._publishing.MAX_UNCONFIRMED", 50)
    async with trunkline.connect(address) as client:
        many, last = await asyncio.gather(client.publish_many(QUEUE + n, range(500)), client.publish(QUEUE + n, "last"))
        assert (many, last) == (list(range(1, 501)), 501)


@in_loop
async def test_publish_many_reports_each_result(start_dispatcher):
    async with trunkline.connect(start_dispatcher(session={"maxMessage": 100_000}).address) as client:
        with pytest.raises(PublishManyError, match="MESSAGE_TOO_LARGE: 1 of 3") as raised:
            await client.publish_many(QUEUE, ["a", bytes(100_000), Publication("c", key="k")])
        assert raised.value.results[::2] == [1, 2]
        with pytest.raises(TrunklineError, match="UNKNOWN_SERVICE"):
            await client.publish(99, "a")


@in_loop
async def test_a_publish_that_times_out_or_is_cancelled_while_disconnected_is_never_sent(start_dispatcher):
    dispatcher = start_dispatcher()
    async with trunkline.connect(dispatcher.address) as client:
        dispatcher.kill()
        await until(lambda: client.address is None)
        with pytest.raises(TimeoutError, match="was not sent"):
            await client.publish(QUEUE, "late", timeout=0.01)
        cancelled, kept = (asyncio.ensure_future(client.publish(QUEUE, body)) for body in ("cancelled", "kept"))
        await asyncio.sleep(0)
        cancelled.cancel()
        dispatcher.start()
        assert await kept == 1
        dispatcher.kill()
        pending = asyncio.ensure_future(client.publish(QUEUE, "pending"))
        await asyncio.sleep(0)
    with pytest.raises(TrunklineError, match="DISCONNECTED"):
        await pending


@in_loop
async def test_a_handler_that_raises_gets_the_message_again(address, n):
    async def handle(message):
        seen.append(message.deliveries)
        if message.deliveries < 3:
            raise ValueError("not yet") if message.deliveries == 1 else asyncio.CancelledError()
        consumer.stop()

    seen = []
    async with trunkline.connect(address) as client:
        await client.publish(QUEUE + n, "job")
        consumer = client.consumer(QUEUE + n, group="g")
        await consumer.run(handle)
    assert seen == [1, 2, 3]


@in_loop
async def test_stop_lets_blocking_handlers_finish_and_returns_the_rest(address, n):
    started, finish = threading.Semaphore(0), threading.Event()

    def handle(message):
        started.release()
        finish.wait()

    async with trunkline.connect(address) as client:
        await client.publish_many(QUEUE + n, range(30))
        consumer = client.consumer(QUEUE + n, group="g", concurrency=20)
        running = asyncio.ensure_future(consumer.run(handle))
        for _ in range(20):
            await until(lambda: started.acquire(blocking=False))
        consumer.stop()
        finish.set()
        await running
        message = await anext(client.consumer(QUEUE + n, group="g"))
        assert (message.sequence, message.deliveries) == (21, 1)


@in_loop
async def test_ack_timeout_replaces_the_timeout_of_the_queue(address):
    async with trunkline.connect(address) as client:
        patient = client.consumer(IMPATIENT_QUEUE, group="patient", ack_timeout=600)
        await client.publish(IMPATIENT_QUEUE, "job")
        extended = await anext(patient)
        default = client.consumer(IMPATIENT_QUEUE, group="default")
        expired = await anext(default)
        assert (await anext(default)).redelivered
        with pytest.raises(TrunklineError, match="NOT_HELD"):
            await expired.extend()
        await extended.ack()


@in_loop
async def test_a_consumer_without_a_group_resumes_without_duplicates(start_dispatcher):
    dispatcher = start_dispatcher()
    async with trunkline.connect(dispatcher.address) as client, client.consumer(QUEUE, group=None) as consumer:
        await consumer.accepted()
        await client.publish_many(QUEUE, ["a", "b", "c"])
        _, second, _ = [await anext(consumer) for _ in range(3)]
        await second.ack()
        dispatcher.restart()
        await client.publish(QUEUE, "d")
        assert [(await anext(consumer)).sequence for _ in range(3)] == [1, 3, 4]


@in_loop
async def test_a_consumer_without_a_group_receives_a_scheduled_message_after_later_ones(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group=None) as consumer:
        await consumer.accepted()
        await client.publish(QUEUE + n, "scheduled", delay=0.5)
        await client.publish(QUEUE + n, "plain")
        assert {(await consumer.receive(10)).sequence for _ in range(2)} == {1, 2}


@in_loop
async def test_a_consumer_without_a_group_receives_each_scheduled_message_once_across_a_restart(start_dispatcher):
    dispatcher = start_dispatcher()
    async with trunkline.connect(dispatcher.address) as client, client.consumer(QUEUE, group=None) as consumer:
        await consumer.accepted()
        await client.publish(QUEUE, "late", delay=3)
        await client.publish(QUEUE, "early", delay=0.2)
        early = await consumer.receive(10)
        await early.ack()
        dispatcher.restart()
        await client.publish(QUEUE, "plain")
        assert {early.sequence} | {(await consumer.receive(20)).sequence for _ in range(2)} == {1, 2, 3}


@in_loop
async def test_a_consumer_without_a_group_does_not_repeat_a_scheduled_message_that_was_due(start_dispatcher):
    dispatcher = start_dispatcher()
    async with trunkline.connect(dispatcher.address) as client:
        await client.publish(QUEUE, "open")
        await client.publish(QUEUE, "scheduled", delay=0.001)
        async with client.consumer(QUEUE, group=None, start="earliest") as first:
            assert {(await first.receive(10)).sequence for _ in range(2)} == {1, 2}
        async with client.consumer(QUEUE, group=None, start="earliest") as consumer:
            _, scheduled = [await consumer.receive(10) for _ in range(2)]
            await scheduled.ack()
            dispatcher.restart()
            await client.publish(QUEUE, "plain")
            assert [(await consumer.receive(20)).sequence for _ in range(2)] == [1, 3]


def test_a_recall_reopens_only_the_messages_that_were_acknowledged_in_this_session():
    position = ResumePosition(b"", 0)
    position.apply_gap(Gap(0, 3, 3, "scheduled"))
    for sequence in (1, 2, 4, 5):
        position.receive(SimpleNamespace(sequence=sequence))
    position.acknowledged(1)
    position.request()
    position.begin_session()
    position.apply_gap(Gap(0, 1, 1, "scheduled"))
    position.apply_gap(Gap(0, 2, 2, "dead letter"))
    for sequence in (3, 4):
        position.acknowledged(sequence)
    position.reopen([(1, 4)], 10, {2})
    assert [position.receive(SimpleNamespace(sequence=each)) for each in (1, 2, 3, 4)] == [False, False, True, True]


def test_the_reason_of_a_key_error_has_its_type():
    assert [_reason_of(KeyError("order")), _reason_of(ValueError("no"))] == ["KeyError: 'order'", "no"]


@in_loop
async def test_a_generator_is_not_accepted_as_a_handler(address, n):
    async def generator(message):
        yield message

    async with trunkline.connect(address) as client:
        with pytest.raises(TrunklineError, match="must not be a generator"):
            await client.consume(QUEUE + n, generator, group=None)


@in_loop
async def test_stop_hands_back_the_prefetched_messages_while_the_current_one_is_in_progress(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as consumer:
        await client.publish_many(QUEUE + n, range(3))
        current = await anext(consumer)
        consumer.stop()
        await client.publish(QUEUE + n, 3)
        async with client.consumer(QUEUE + n, group="g") as other:
            rest = [await anext(other) for _ in range(3)]
            assert [(each.json(), each.deliveries) for each in rest] == [(1, 1), (2, 1), (3, 1)]
        await current.ack()
        assert [each async for each in consumer] == []


@in_loop
async def test_an_exception_without_a_string_form_rejects_its_message(address, n):
    class OddError(Exception):
        def __str__(self):
            raise ValueError

    async def handle(message):
        if message.deliveries == 1:
            raise OddError
        consumer.stop()

    async with trunkline.connect(address) as client:
        await client.publish(QUEUE + n, "job")
        consumer = client.consumer(QUEUE + n, group="g")
        await consumer.run(handle)


@in_loop
async def test_receive_and_fetch_have_a_timeout(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as consumer:
        with pytest.raises(TimeoutError):
            await consumer.receive(0.01)
        assert await consumer.fetch(5, 0) == []
        await client.publish_many(QUEUE + n, range(4))
        await until(lambda: len(consumer._source._waiting) == 4)
        assert [each.json() for each in await consumer.fetch(3, 0)] == [0, 1, 2]
        assert (await consumer.receive(0)).json() == 3
        consumer.stop()
        with pytest.raises(TrunklineError, match="NOT_SUBSCRIBED"):
            await consumer.fetch(1)


@in_loop
async def test_a_declaration_deletes_old_messages_only_with_discard(address):
    async with trunkline.connect(address) as client:
        await client.queues.declare(7050)
        await client.publish_many(7050, range(5))
        await asyncio.sleep(0.01)  # The messages must be older than the limit.
        with pytest.raises(trunkline.TrunklineError, match="would delete"):
            await client.queues.declare(7050, {"maxAge": "1ms"})
        await client.queues.declare(7050, {"maxAge": "1ms"}, discard=True)


@in_loop
async def test_a_consumer_reports_dropped_messages(address):
    gaps = []
    async with trunkline.connect(address) as client:
        await client.queues.declare(7001, {"storage": "memory", "maxMessages": 2, "full": "dropOldest"})
        async with client.consumer(7001, group="g", on_gap=gaps.append) as consumer:
            await consumer.accepted()
            await client.queues.pause_group(7001, "g")
            await client.publish_many(7001, range(5))
            await client.queues.resume_group(7001, "g")
            assert (await consumer.receive()).json() == 3
            await until(lambda: sum(each.count for each in gaps) == 3)


@in_loop
async def test_a_purge_recalls_the_prefetched_messages(address, n):
    gaps = []
    async with trunkline.connect(address) as client:
        await client.publish_many(QUEUE + n, range(5))
        async with client.consumer(QUEUE + n, group="g", on_gap=gaps.append) as consumer:
            running = await anext(consumer)
            await client.queues.purge(QUEUE + n)
            await until(lambda: gaps)
            await running.ack()
            await client.publish(QUEUE + n, "next")
            assert ((await anext(consumer)).text(), gaps[0].count, gaps[0].reason) == ("next", 4, "purged")


@in_loop
async def test_a_start_is_written_before_the_application_gets_the_message(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as consumer:
        await client.publish(QUEUE + n, "blocks")
        message = await anext(consumer)
        assert message._source._settlements._reported == 1


@in_loop
async def test_awaiting_stop_waits_for_the_running_handler(address, n):
    started, release = asyncio.Event(), asyncio.Event()

    async def handle(_):
        started.set()
        await release.wait()

    async with trunkline.connect(address) as client:
        await client.publish_many(QUEUE + n, range(2))
        consumer = client.consumer(QUEUE + n, group="g")
        running = asyncio.create_task(consumer.run(handle))
        await started.wait()
        stopped = asyncio.create_task(consumer.stop())
        await client.publish(QUEUE + n, 2)
        assert not stopped.done()
        release.set()
        await stopped
        await running
        async with client.consumer(QUEUE + n, group="g") as other:
            assert (await other.receive()).json() == 1


@in_loop
async def test_awaiting_stop_waits_for_an_unsettled_message(address, n):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as consumer:
        await client.publish(QUEUE + n, 0)
        message = await consumer.receive()
        stopped = asyncio.ensure_future(consumer.stop())
        await message.extend()
        assert not stopped.done()
        await message.ack()
        await stopped


@pytest.mark.filterwarnings("error")
@in_loop
async def test_a_handler_may_return_the_result_of_stop(address, n):
    async def handle(_):
        return consumer.stop()

    def handle_in_thread(_):
        return consumer.stop()

    async with trunkline.connect(address) as client:
        for handler in (handle, handle_in_thread):
            await client.publish(QUEUE + n, 0)
            consumer = client.consumer(QUEUE + n, group="g")
            await consumer.run(handler)


@in_loop
async def test_a_handler_learns_of_its_timeout_and_then_gets_further_jobs(address):
    deliveries = []

    async def handle(message):
        deliveries.append((message.deliveries, message.aborted.is_set()))
        if message.deliveries == 1:
            await message.aborted.wait()
        else:
            consumer.stop()

    async with trunkline.connect(address) as client:
        consumer = client.consumer(IMPATIENT_QUEUE, group="aborted", start="latest")
        await consumer.accepted()
        await client.publish(IMPATIENT_QUEUE, "job")
        await consumer.run(handle)
    assert deliveries == [(1, False), (2, False)]


def test_a_blocking_handler_learns_of_its_timeout_and_then_gets_further_jobs(address, n):
    outcomes = []

    def handle(message):
        if message.deliveries == 1:
            outcomes.append(message.aborted.wait(60))
        else:
            consumer.stop()

    with trunkline.sync.connect(address) as client:
        client.publish(QUEUE + n, "job")
        consumer = client.consumer(QUEUE + n, group="g", ack_timeout=0.1)
        consumer.run(handle)
    assert outcomes == [True]


@in_loop
async def test_a_consumer_reports_the_messages_that_were_deleted_behind_an_unfinished_one(address, n):
    gaps = []
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as worker:
        await client.publish(QUEUE + n, "later", delay=600)
        await client.publish_many(QUEUE + n, range(2))
        await asyncio.gather(*[(await worker.receive()).ack() for _ in range(2)])
        while not gaps:
            await asyncio.sleep(0.2)
            async with client.consumer(QUEUE + n, group=None, start=trunkline.After(0), on_gap=gaps.append) as reader:
                await reader.fetch(1, 0.1)
    assert gaps[0] == trunkline.Gap(2, 2, 3, "retention")


@in_loop
async def test_a_handler_that_awaits_stop_does_not_wait_for_itself(address, n):
    async def handle(_):
        await consumer.stop()

    async with trunkline.connect(address) as client:
        await client.publish(QUEUE + n, 0)
        consumer = client.consumer(QUEUE + n, group="g")
        await consumer.run(handle)
        assert len(await client.queues.peek(QUEUE + n)) == 0


@pytest.mark.parametrize("options", [{}, {"group": ""}])
def test_a_consumer_must_name_its_group_or_none(address, options):
    with trunkline.sync.connect(address) as client:
        with pytest.raises(trunkline.TrunklineError, match=r'group="workers".*group=None') as raised:
            client.consume(QUEUE, print, **options)
        assert raised.value.code == "OPTION_INVALID"


@in_loop
async def test_a_purge_is_not_resent_after_a_reconnect(start_dispatcher):
    dispatcher = start_dispatcher()
    async with trunkline.connect(dispatcher.address) as client:
        await client.publish(QUEUE, "job")
        dispatcher.process.send_signal(signal.SIGSTOP)
        purge, listed = asyncio.create_task(client.queues.purge(QUEUE)), asyncio.create_task(client.queues.peek(QUEUE))
        await asyncio.sleep(0)
        await asyncio.to_thread(dispatcher.restart)
        with pytest.raises(TrunklineError, match="DISCONNECTED"):
            await purge
        assert [each.body for each in await listed] == ["job"]


@in_loop
async def test_the_gap_of_a_recording_is_reported_between_its_messages(start_dispatcher):
    services = [
        {"code": 1, "record": {"queue": 2, "params": [{}]}},
        {"code": 2, "kind": "queue", "storage": "memory"},
    ]
    address = start_dispatcher(services=services).address
    lines = []

    async def trades():
        for each in ("1", "2", trunkline.Gap(), "5", trunkline.Gap(), "7"):
            yield each
        await asyncio.Event().wait()

    async with trunkline.connect(address) as client:
        client.provide(1)(trades)
        async with client.consumer(2, group="g", window=10, on_gap=lambda gap: lines.append(gap.reason)) as consumer:
            lines.append((await anext(consumer)).text())
            await until(lambda: len(consumer._source._waiting) == 3)
            while "7" not in lines:
                lines.append(" ".join(message.text() for message in await consumer.fetch(10)))
    assert lines == ["1", "2", "recording", "5", "recording", "7"]
