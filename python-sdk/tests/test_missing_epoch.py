"""A position is kept only within a named epoch, so that it never hides the messages of a new run."""

import asyncio
from types import SimpleNamespace

import pytest
from support import PLAIN, in_loop

import trunkline
from trunkline import After, Gap, Message
from trunkline import _payloads as payloads
from trunkline._position import Position


def delivered(position, joined, sequence):
    return [each.sequence for each in position.take_live([SimpleNamespace(sequence=sequence)], joined)]


@pytest.mark.parametrize("resumed", [False, True])
@pytest.mark.parametrize(("first", "second"), [(b"", b""), (b"", b"new"), (b"old", b"")])
def test_a_new_run_follows_a_gap_if_the_dispatcher_omits_the_epoch(first, second, resumed):
    position = Position(payloads.Start(payloads.KEPT))
    position.next_start()
    joined, _ = position.begin(payloads.Accepted(epoch=first), 0)
    assert delivered(position, joined, 60) == [60]
    position.next_start()
    joined, _ = position.begin(payloads.Accepted(epoch=second, resumed=resumed), 0)
    assert position.is_gap_due
    assert delivered(position, joined, 1) == [1]


@in_loop
async def test_a_start_without_an_epoch_beyond_the_stream_gives_a_gap_and_the_new_messages(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def feed():
            await asyncio.sleep(0.01)
            yield 1

        async with client.subscribe(PLAIN + n, start=After(60)) as subscription:
            events = (each async for each in subscription.events() if isinstance(each, Gap | Message))
            assert isinstance(await anext(events), Gap)
            assert (await anext(events)).json() == 1


@in_loop
async def test_a_live_admin_view_continues_with_the_first_update_after_a_restart(start_dispatcher):
    dispatcher = await asyncio.to_thread(start_dispatcher)
    params = {"show": "me", "every": "1m"}
    async with trunkline.connect(dispatcher.address) as client, client.subscribe(0, params=params) as view:
        messages = aiter(view)
        await anext(messages)
        epoch = view.epoch
        await asyncio.to_thread(dispatcher.restart)
        assert "dispatcher" in (await anext(messages)).json()
        assert view.epoch not in (b"", epoch)
