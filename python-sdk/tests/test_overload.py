"""An overloaded service keeps answering callers that time out (protocol rule 4)."""

import asyncio
import contextlib
import itertools

import pytest
from support import PLAIN, in_loop

import trunkline


@pytest.mark.parametrize("leaves_by", ["timeout", "cancellation"])
@in_loop
async def test_new_calls_are_answered_while_older_ones_wait(start_dispatcher, leaves_by):
    dispatcher = start_dispatcher(services=[{"code": PLAIN, "requestWindow": 4}])
    unstarted, overtakers = set(), []

    async def answer(number):
        unstarted.discard(number)
        await asyncio.sleep(0.2)
        return "answer"

    async def call(number):
        unstarted.add(number)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1 if leaves_by == "cancellation" else None):
                await client.request(PLAIN, {"number": number}, timeout=1 if leaves_by == "timeout" else None)
            if min(unstarted, default=number) < number - 10:
                overtakers.append(number)
        unstarted.discard(number)

    async with trunkline.connect(dispatcher.address) as client, asyncio.TaskGroup() as calls:
        client.provide(PLAIN)(answer)
        numbers = itertools.count()
        # Without such answers, the test fails at its time limit.
        while len(overtakers) < 10:
            calls.create_task(call(next(numbers)))
            await asyncio.sleep(0.016)
