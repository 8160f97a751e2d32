"""A reader that is late skips to the newest message per key. Here, it is late after a fraction of a second."""

import asyncio
import time

import pytest
from support import KEYED, PLAIN, forever, in_loop, until, wait_until

import trunkline
from trunkline import Gap, Message, Response, SnapshotEnd, Status, _skipping
from trunkline._transit import Transit
from trunkline._wire import Frame, Route, Type

LIMIT = 0.5


@pytest.fixture(autouse=True)
def short_limit(monkeypatch):
    monkeypatch.setattr(_skipping, "BEHIND", LIMIT)
    monkeypatch.setattr(_skipping, "CAUGHT_UP", LIMIT / 2)


def rows(keys):
    """Returns a handler that completes an empty table, and then sends a numbered row or a tombstone for each key."""

    async def feed():
        yield SnapshotEnd()
        await asyncio.sleep(0.01)
        for number, key in enumerate(keys):
            yield Response(key=key.lower(), removed=True) if key.isupper() else Response(number, key=key)

    return feed


def is_late(subscription):
    """Returns a condition that holds once the whole stream has waited for too long."""
    ended_at = []

    def condition():
        if not ended_at and subscription.status.state == "ended":
            ended_at.append(time.monotonic())
        return bool(ended_at) and time.monotonic() > ended_at[0] + LIMIT + 0.05

    return condition


def describe(event):
    if isinstance(event, Message):
        return f"-{event.key}" if event.removed else f"{event.key}{event.json()}"
    return f"{event.reason} {event.count}" if isinstance(event, Gap) else event.state


async def read_late(address, code, keys, **options):
    """Reads one message, pauses, and returns the events from that message on."""
    async with trunkline.connect(address) as client:
        client.provide(code)(rows(keys))
        seen = []
        async with client.subscribe(code, **options) as subscription:
            async for event in subscription.events():
                if isinstance(event, Message) and not seen:
                    await until(is_late(subscription))
                if isinstance(event, Message) or (seen and not isinstance(event, SnapshotEnd)):
                    seen.append(describe(event))
    return seen


@in_loop
async def test_a_late_reader_skips_to_the_newest_value_with_a_gap(address, n):
    assert await read_late(address, KEYED + n, "a" * 100) == ["a0", "skipped 98", "a99", "ended"]


@in_loop
async def test_late_rows_keep_their_order_and_tombstones_and_are_read_as_stale(address, n):
    seen = await read_late(address, KEYED + n, "abcabBca")
    assert seen == ["a0", "stale", "skipped 4", "-b", "c6", "a7", "live", "ended"]


@in_loop
async def test_the_policy_latest_skips_a_state_without_a_gap_and_events_with_one(address, n):
    assert await read_late(address, KEYED + n, "aaaa", overflow="latest") == ["a0", "a3", "ended"]
    assert await read_late(address, PLAIN + n, "aaaa", overflow="latest") == ["a0", "skipped 2", "a3", "ended"]


@pytest.mark.parametrize(
    ("base", "options"),
    [(PLAIN, {}), (KEYED, {"overflow": "disconnect"}), (KEYED, {"return_handler": "group", "group": "workers"})],
)
@in_loop
async def test_events_groups_and_the_policy_disconnect_skip_nothing(address, n, base, options):
    assert await read_late(address, base + n, "aaaa", **options) == ["a0", "a1", "a2", "a3", "ended"]


def test_a_blocking_reader_skips_the_messages_that_its_thread_has_been_handed(address, n, caplog):
    with trunkline.sync.connect(address) as client:
        client.provide(KEYED + n)(rows("a" * 100))
        with client.subscribe(KEYED + n) as subscription:
            wait_until(lambda: subscription.status.state == "ended")
            seen = [next(subscription).json()]
            wait_until(is_late(subscription))
            seen += [message.json() for message in subscription]
    assert seen == [0, 99]
    assert "skips to the newest" in caplog.text


@in_loop
async def test_a_table_does_not_reload_after_a_skip(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(KEYED + n)
        async def feed():
            yield Response(1, key="a")
            yield SnapshotEnd()
            await forever()

        async with client.table(KEYED + n) as table:
            await table.ready()
            table._state.on_event(Gap(5, reason="skipped"))
            assert table.status == "live"
            table._state.on_event(Gap(5, reason="overflow"))
            assert table.status == "stale"


def test_timestamps_show_how_long_responses_have_waited_in_the_socket():
    transit = Transit()
    transit.arrived(2**32 - 1000, 100)
    assert transit.sent_at(100.5) == 100.5
    # The event loop was blocked for 20 seconds.
    assert transit.sent_at(120) == 101
    transit.arrived(1000, 120)
    assert transit.is_late
    assert transit.sent_at(120) == pytest.approx(103, abs=0.1)
    transit.arrived(19_000, 120)
    assert not transit.is_late


def test_a_quick_round_trip_excuses_a_dispatcher_whose_clock_has_stopped():
    transit = Transit()
    transit.arrived(1000, 100)
    transit.arrived(2000, 160)
    assert transit.start_probe(160)
    transit.end_probe(160.1)
    assert (transit.is_late, transit.sent_at(160.5)) == (False, 160.5)


@in_loop
async def test_a_subscription_is_stale_while_the_dispatcher_reports_it_as_behind(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(KEYED + n)
        async def feed():
            yield SnapshotEnd()
            await forever()

        async with client.subscribe(KEYED + n) as subscription:
            await subscription.accepted()
            line = subscription._stream.line
            for flags, status in [(1, _skipping.LATE), (0, Status("live"))]:
                subscription._stream.table.on_frame(Frame(Type.BEHIND, Route(KEYED + n, line.id, flags), b"", 32))
                assert subscription.status == status
