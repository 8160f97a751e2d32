"""Live tables."""

import asyncio
import random
from types import SimpleNamespace

import pytest
from support import KEYED, PATIENCE, PLAIN, in_loop, until, wait_until

import trunkline
from trunkline import Gap, Live, Response, SnapshotEnd, Stale, TrunklineError, sync


class Source:
    """A provider that sends its rows at the start, and then what the test passes to it."""

    def __init__(self, client, code, **rows):
        self.rows, self.outputs, self.runs = rows, asyncio.Queue(), 0
        client.provide(code)(self.feed)

    async def feed(self):
        self.runs += 1
        self.outputs = outputs = asyncio.Queue()
        for key, value in list(self.rows.items()):
            yield Response(value, key=key)
        yield SnapshotEnd()
        while (output := await outputs.get()) is not None:
            if isinstance(output, Exception):
                raise output
            yield output

    def send(self, output):
        self.outputs.put_nowait(output)

    def set(self, key, value):
        self.rows[key] = value
        self.send(Response(value, key=key))

    def delete(self, key):
        self.rows.pop(key, None)
        self.send(Response(key=key, removed=True))


@in_loop
async def test_a_table_applies_the_snapshot_changes_and_tombstones(address, n):
    async with trunkline.connect(address) as client, client.table(KEYED + n) as first:
        source = Source(client, KEYED + n, a=1, b=2)
        await until(lambda: len(first) == 2)
        table = client.table(KEYED + n, filter="body < 10", decode=lambda message: message.json(float))
        assert (table.status, table) == ("loading", {})
        await table.ready()
        changes = table.changes()
        assert (table.status, repr(table["a"]), await anext(changes)) == ("live", "1.0", {"a", "b"})
        source.delete("a")
        source.set("b", 20)
        source.set("brief", 1)
        source.delete("brief")
        source.set("c", 3)
        await until(lambda: "c" in table)
        assert (table, await anext(changes)) == ({"c": 3}, {"a", "b", "c"})
        source.send(Stale("the feed is down"))
        assert (await anext(changes), table.status, table.reason) == (set(), "stale", "the feed is down")
        with pytest.raises(TimeoutError, match=r"still stale .* the feed is down"):
            await table.ready(0)
        source.send(Live())
        await table.ready()
        assert await anext(changes) == set()
        source.send(None)
        assert [each async for each in changes] == [set()]
        assert (table.status, table.error, table) == ("ended", None, {"c": 3})
        await table.ready()


@in_loop
async def test_a_table_is_stale_from_a_gap_or_a_retryable_failure_until_its_next_snapshot(address, n):
    async with trunkline.connect(address) as client, client.table(KEYED + n) as table:
        source = Source(client, KEYED + n, a=1, b=2)
        await until(lambda: len(table) == 2)
        for trouble, runs in ((Gap(), 2), (TrunklineError("REFUSED", "later", retryable=True), 3)):
            source.send(trouble)
            await until(lambda: table.status == "stale")
            assert table == {"a": 1, "b": 2}
            await table.ready()
            assert (table, source.runs) == ({"a": 1, "b": 2}, runs)


@in_loop
async def test_a_table_drops_the_keys_that_were_deleted_while_its_dispatcher_restarted(start_dispatcher):
    dispatcher = start_dispatcher()
    async with trunkline.connect(dispatcher.address) as client, client.table(KEYED) as table:
        source = Source(client, KEYED, a=1, b=2)
        await table.ready()
        dispatcher.kill()
        await until(lambda: client.state == "disconnected")
        assert (table.status, table) == ("stale", {"a": 1, "b": 2})
        source.rows = {"b": 3}
        dispatcher.start()
        await table.ready()
        assert (table.status, table) == ("live", {"b": 3})


@in_loop
async def test_a_table_is_retried_when_its_handler_fails_after_a_restart_of_the_dispatcher(start_dispatcher):
    dispatcher = start_dispatcher(services=[{"code": KEYED, "keep": "lastPerKey", "retry": True}])
    runs = 0

    async def rows():
        nonlocal runs
        runs += 1
        if runs == 2:
            raise OSError("the database is down")
        yield Response(runs, key="run")
        yield SnapshotEnd()
        await asyncio.Event().wait()

    async with trunkline.connect(dispatcher.address) as client, client.table(KEYED) as table:
        client.provide(KEYED)(rows)
        await table.ready()
        dispatcher.kill()
        await until(lambda: client.state == "disconnected")
        dispatcher.start()
        await table.ready()
        assert (table.status, table) == ("live", {"run": 3})


@in_loop
async def test_the_backoff_of_an_outage_does_not_delay_a_later_reload(address, n, monkeypatch):
    delays = []

    class Jitter:
        """Records each backoff, and shortens it."""

        def __rmul__(self, delay):
            delays.append(delay)
            return 0.001

    monkeypatch.setattr("trunkline._table_state.random", SimpleNamespace(uniform=lambda *_: Jitter()))
    monkeypatch.setattr("trunkline._table_state.STABLE_AFTER", float("inf"))
    runs, fails = 0, asyncio.Queue()

    async def rows():
        nonlocal runs
        runs += 1
        if runs > 4:
            yield Response(runs, key="run")
            yield SnapshotEnd()
            await fails.get()
        raise TrunklineError("REFUSED", "down", retryable=True)

    async with trunkline.connect(address) as client:
        client.provide(KEYED + n)(rows)
        async with client.table(KEYED + n) as table:
            for run in (5, 6, 7):
                await until(lambda run=run: table.status == "live" and table["run"] == run)
                fails.put_nowait(None)
            await until(lambda: len(delays) == 7)
    assert delays == [0.2, 0.4, 0.8, 1.6, 0.2, 0.4, 0.8]


@in_loop
async def test_tables_converge_through_reconnects_gaps_and_provider_restarts(address, n, monkeypatch):
    monkeypatch.setattr("trunkline._table_state.FIRST_DELAY", 0.001)
    monkeypatch.setattr("trunkline._table_state.LONGEST_DELAY", 0.01)
    draw = random.Random(1)

    async def mirror(table, copy):
        async for keys in table.changes():
            for key in keys:
                if key in table:
                    copy[key] = table[key]
                else:
                    del copy[key]

    async with trunkline.connect(address) as provider, trunkline.connect(address) as client:
        source, copy = Source(provider, KEYED + n), {}
        whole, small = client.table(KEYED + n), client.table(KEYED + n, filter="body < 50")
        mirroring = asyncio.create_task(mirror(small, copy))
        for step in range(300):
            key = draw.choice("abcdefgh")
            if draw.random() < 0.3:
                source.delete(key)
            else:
                source.set(key, draw.randrange(100))
            if step % 40 == 9:
                source.send(Gap())
            if step % 100 == 30:
                await until(lambda: client.state == "connected")
                client._router.requests.session.close(TrunklineError("SESSION_LOST", retryable=True))
            if step % 100 == 70:
                provider.withdraw(KEYED + n)
                source.rows.pop(key, None)
                provider.provide(KEYED + n)(source.feed)
            await asyncio.sleep(0.001)
        expected = {key: value for key, value in source.rows.items() if value < 50}
        await until(lambda: whole.status == small.status == "live" and (whole, copy) == (source.rows, expected))
        assert small == expected
    await mirroring


@in_loop
async def test_a_table_is_never_live_while_the_dispatcher_lacks_keys(start_dispatcher):
    service = {"code": 1, "keep": "lastPerKey", "limits": {"maxKept": 1024}}
    async with trunkline.connect(start_dispatcher(services=[service]).address) as client, client.table(1) as first:
        Source(client, 1, **{key: [0] * 200 for key in "abcde"})
        await until(lambda: len(first) == 5)
        table = client.table(1)
        async for _ in table.changes():
            if table.status != "loading":
                break
        assert (table.status, len(table) < 5) == ("stale", True)


@in_loop
async def test_a_value_that_cannot_be_decoded_makes_the_table_stale(address, n, caplog):
    async with trunkline.connect(address) as client, client.table(KEYED + n) as table:
        source = Source(client, KEYED + n, a=1)
        await until(lambda: table)
        source.set("a", "not JSON")
        await until(lambda: table.status == "stale")
        assert table == {}
        assert "the key 'a' cannot be decoded" in caplog.text
        source.set("a", 2)
        await table.ready()
        assert table == {"a": 2}


@in_loop
async def test_a_table_that_cannot_be_complete_ends_with_an_error(address, n):
    async with trunkline.connect(address) as client:
        Source(client, PLAIN + n, a=1)
        source = Source(client, KEYED + n, a=1, b=2)
        unkeyed, small, lossy = client.table(PLAIN + n), client.table(KEYED + n, max_keys=1), client.table(KEYED + n)
        await until(lambda: len(lossy) == 2)
        source.send(Gap())
        source.send(None)
        for table, code in ((unkeyed, "OPTION_INVALID"), (small, "LIMIT_EXCEEDED"), (lossy, "SESSION_LOST")):
            with pytest.raises(TrunklineError, match=code):
                _ = [each async for each in table.changes()]
            assert (table.status, table.error.code) == ("ended", code)
        assert not client._router.tables


def test_a_blocking_table_can_be_read_while_it_changes(address, n):
    def churn():
        yield SnapshotEnd()
        for number in range(5000):
            yield Response(number, key=str(number))
            yield Response(key=str(number - 10), removed=True)
        trunkline.cancellation().wait()

    with sync.connect(address) as client:
        table = client.table(KEYED + n)
        client.provide(KEYED + n)(churn)
        table.ready(PATIENCE)
        for _ in table.changes():
            assert all(key == str(value) for key, value in table.items())
            if "4999" in table:
                break
        wait_until(lambda: len(table) == 10)
    assert (table.status, table.error, list(table.changes())) == ("ended", None, [])


@in_loop
async def test_a_missed_deadline_ends_the_table_of_a_call(start_dispatcher):
    dispatcher = start_dispatcher(services=[{"code": 1, "serves": "calls", "deadline": "100ms"}])
    async with trunkline.connect(dispatcher.address) as client:
        runs = []

        @client.provide(1)
        async def hang():
            runs.append(1)
            await asyncio.Event().wait()

        with pytest.raises(TrunklineError, match="TIMEOUT") as failure:
            async with asyncio.timeout(PATIENCE), client.table(1) as table:
                await table.ready()
        assert (failure.value.retryable, len(runs)) == (False, 1)
