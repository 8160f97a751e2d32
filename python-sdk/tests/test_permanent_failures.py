"""Handlers that fail a job permanently."""

import asyncio
import importlib.util

import pytest
from support import in_loop, wait_until

import trunkline
from trunkline import PermanentError, TrunklineError, _errors

SERVICES = [{"code": 1, "kind": "queue", "deadLetter": 2, "retry": "immediate"}, {"code": 2, "kind": "queue"}]


def summary(letters):
    return [(each.body, each.attrs["deadReason"], each.attrs["deadCount"]) for each in letters]


def other_copy():
    spec = importlib.util.spec_from_file_location("vendored_errors", _errors.__file__)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@in_loop
async def test_only_the_class_makes_a_failure_permanent(start_dispatcher):
    class GoneError(PermanentError):
        pass

    wrapped = ValueError("gone")
    wrapped.__cause__ = PermanentError("gone")
    errors = {
        "plain": PermanentError("gone"),
        "name": type("PermanentError", (Exception,), {})("gone"),
        "subclass": GoneError("gone"),
        "cause": wrapped,
        "copy": other_copy().PermanentError("gone"),
        "mixed": ExceptionGroup("tasks", [PermanentError("gone"), OSError()]),
        "group": ExceptionGroup("tasks", [PermanentError("gone"), GoneError("invalid")]),
    }

    async def work(message):
        if not message.redelivered:
            raise errors[message.text()]

    async with trunkline.connect(start_dispatcher(services=SERVICES).address) as client:
        await client.publish_many(1, list(errors))
        consumer = client.consumer(1, group="g")
        running = asyncio.create_task(consumer.run(work))
        while (await client.queues.list())[0].messages > 0:
            await asyncio.sleep(0.005)
        await consumer.stop()
        await running
        expected = [("plain", "gone", 1), ("subclass", "gone", 1), ("copy", "gone", 1), ("group", "gone; invalid", 1)]
        assert summary(await client.queues.peek(2)) == expected


@in_loop
async def test_a_loop_fails_a_message_permanently_with_nack(start_dispatcher):
    async with trunkline.connect(start_dispatcher(services=SERVICES).address) as client:
        await client.publish(1, "job")
        async for message in client.consumer(1, group="g"):
            with pytest.raises(TrunklineError, match="OPTION_INVALID"):
                await message.nack(permanent="false")
            await message.nack(permanent=message.redelivered, reason="invalid")
            if message.redelivered:
                break
        await client.consumer(2, group="dead").receive()
        assert summary(await client.queues.peek(2)) == [("job", "invalid", 2)]


@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_blocking_handler_fails_a_message_permanently(start_dispatcher, concurrency):
    with trunkline.sync.connect(start_dispatcher(services=SERVICES).address) as client:
        client.publish_many(1, ["raise", "nack"])
        consumer = client.consumer(1, group="g", concurrency=concurrency)

        def work(message):
            if message.text() == "raise":
                raise PermanentError("gone")
            message.nack(permanent=True, reason="invalid")
            consumer.stop()

        consumer.run(work)
        wait_until(lambda: len(client.queues.peek(2)) == 2)
        assert sorted(summary(client.queues.peek(2))) == [("nack", "invalid", 1), ("raise", "gone", 1)]
