import pytest
from support import KEYED, PLAIN, forever, in_loop, until, wait_until

import trunkline
from trunkline import Message, Response, SnapshotEnd, Status, TrunklineError, sync

CLOSED = Status("ended", "the subscription was closed")


def outline(events):
    """Returns the bodies and the final statuses."""
    kept = (each for each in events if isinstance(each, Message) or getattr(each, "state", "") == "ended")
    return [each.json() if isinstance(each, Message) else each for each in kept]


@in_loop
async def test_a_failure_is_a_status_after_the_last_message_and_then_an_error(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def feed():
            yield 1
            raise TrunklineError("REFUSED", "gone")

        async with client.subscribe(PLAIN + n) as subscription:
            await until(lambda: subscription.status.state == "ended")
            events = []
            for _ in range(2):
                with pytest.raises(TrunklineError, match="REFUSED: gone"):
                    async for event in subscription.events():
                        events.append(event)
    assert outline(events) == [1, Status("ended", "gone")]
    assert subscription.status == events[-1]


@in_loop
async def test_a_refusal_is_a_status(address):
    async with trunkline.connect(address) as client:
        events = client.subscribe(999_999).events()
        status = await anext(events)
        with pytest.raises(TrunklineError) as refusal:
            await anext(events)
    assert status == Status("ended", refusal.value.message)


@pytest.mark.parametrize("closed", ["subscription", "client"])
@in_loop
async def test_closing_is_a_status(address, n, closed):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def feed():
            yield 1
            yield 2
            await forever()

        subscription = client.subscribe(PLAIN + n)
        events = []
        async for event in subscription.events():
            events.append(event)
            if isinstance(event, Message):
                await (client if closed == "client" else subscription).close()
    assert outline(events) == [1, CLOSED]


@in_loop
async def test_a_subscription_that_is_opened_again_does_not_report_its_earlier_end(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(KEYED + n)
        async def feed():
            yield Response(1, key="a")
            yield SnapshotEnd()
            await forever()

        subscription = client.subscribe(KEYED + n)
        async for _ in subscription:
            break
        await until(lambda: subscription.status == CLOSED)
        async for event in subscription.events():
            assert event != CLOSED
            if subscription.status.state == "live":
                break
        assert subscription.status.state == "live"


def test_blocking_readers_hear_that_their_client_was_closed(address, n):
    with sync.connect(address) as provider, sync.connect(address) as client:

        @provider.provide(KEYED + n)
        async def feed():
            yield Response(1, key="a")
            yield SnapshotEnd()
            await forever()

        subscription, table = client.subscribe(KEYED + n), client.table(KEYED + n)
        assert subscription.receive().json() == 1
        wait_until(lambda: table.status == "live")
        changes = table.changes()
        assert next(changes) == {"a"}
        client.close()
        assert list(subscription.events()) == [CLOSED]
        assert [(keys, table.status) for keys in changes] == [(set(), "ended")]
