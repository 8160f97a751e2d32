"""The three rules of `provide_table`."""

import asyncio
import threading
import time
from dataclasses import dataclass
from uuid import UUID

import pytest
from support import KEYED, PATIENCE, PLAIN, forever, in_loop, leftovers, until, wait_until

import trunkline
from trunkline import Response, SnapshotEnd, Stale, TrunklineError, sync


async def open_table(client, code, **options):
    """Returns both ends of a table whose handler has returned."""
    calls = asyncio.Queue()
    client.provide_table(code)(calls.put)
    seen = await client.table(code, **options).__aenter__()
    return await calls.get(), seen


async def shows(seen, status, rows):
    await until(lambda: (seen.status, seen) == (status, rows))


@in_loop
async def test_a_later_replace_sends_only_the_differences(address, n):
    async with trunkline.connect(address) as client:
        table, seen = await open_table(client, KEYED + n)
        rows = {str(each): each for each in range(3000)}
        await table.replace(rows)
        await seen.ready()
        assert seen == rows
        async with client.subscribe(KEYED + n, start="live") as changes:
            await changes.accepted()
            del rows["1"]
            await table.replace(rows | {"2": -2})
            table.set("3", 3)
            table.set("last", 0)
            received = [await changes.receive() for _ in range(3)]
        assert [(each.key, each.removed) for each in received] == [("2", False), ("1", True), ("last", False)]


@in_loop
async def test_changes_during_a_query_apply_after_its_rows(address, n):
    async with trunkline.connect(address) as client:
        table, seen = await open_table(client, KEYED + n)
        older, newer = asyncio.Future(), asyncio.Future()
        overtaken, replaced = table.replace(older), table.replace(newer)
        table.set("a", 2)
        table.delete("b")
        assert (seen.status, "waiting for the provider" in seen.reason) == ("loading", True)
        newer.set_result({"a": 1, "b": 1, "c": 1})
        await replaced
        older.set_result({"old": 0})
        await overtaken
        table.set("d", 1)
        await shows(seen, "live", {"a": 2, "c": 1, "d": 1})


@in_loop
async def test_only_replace_ends_an_outage(address, n):
    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(lambda: "round trip")
        table, seen = await open_table(client, KEYED + n)
        await table.replace({"a": 1})
        outdated = table.replace(asyncio.sleep(0, {"old": 0}))
        table.stale("the feed is down")
        table.set("b", 1)
        await outdated
        await client.request(PLAIN + n)
        await shows(seen, "stale", {"a": 1})
        assert seen.reason == "the feed is down"
        await table.replace([])
        await shows(seen, "live", {})


@in_loop
async def test_the_newest_value_of_each_key_waits_for_credit(address, n):
    async with trunkline.connect(address) as client:
        table, seen = await open_table(client, KEYED + n)
        table.replace({each: ["x" * 100_000] for each in range(120)})
        await until(lambda: seen)
        for count in range(1000):
            table.set(0, count)
        table.delete(119)
        await shows(seen, "live", {str(each): ["x" * 100_000] for each in range(119)} | {"0": 999})


@in_loop
async def test_a_handler_is_called_again_after_any_failure(address, n):
    async def broken():
        raise OSError

    failures = [
        lambda table: 1 / 0,
        lambda table: table.replace(broken()),
        lambda table: table.replace([1]),
        lambda table: table.set(None, 1),
        lambda table: threading.Thread(target=table.set, args=["a", object()]).start(),
    ]
    cleaned = []

    async def handler(table, index: int):
        try:
            await table.replace({"new" if index in cleaned else "old": 1})
            if index not in cleaned:
                failures[index](table)
            await forever()
        finally:
            cleaned.append(index)

    async def check(index):
        async with client.subscribe(KEYED + n, {"index": index}) as changes:
            events = []
            async for event in changes.events():
                events.append(getattr(event, "state", None) or getattr(event, "key", None))
                if getattr(event, "removed", False):
                    break
        assert events.index("old") < events.index("stale") < events.index("new")
        assert events[-1] == "old"

    async with trunkline.connect(address) as client:
        client.provide_table(KEYED + n)(handler)
        await asyncio.gather(*map(check, range(len(failures))))


@in_loop
async def test_refusals_and_lasting_mistakes_end_the_table(address, n, monkeypatch):
    monkeypatch.setattr("trunkline._table_rows.MAX_ROWS", 2)

    def handler(table, case: str):
        if case == "refuse":
            raise TrunklineError("FORBIDDEN", "not your desk")
        return table.replace(enumerate("abc")) if case == "large" else (each for each in ())

    async with trunkline.connect(address) as client:
        for code in (KEYED, PLAIN):
            client.provide_table(code + n)(handler)
        for code, case, text in [
            (KEYED, "refuse", "FORBIDDEN"),
            (KEYED, 1, "PARAMS_INVALID"),
            (KEYED, "large", "LIMIT_EXCEEDED"),
            (KEYED, "generator", "must not be a generator"),
            (PLAIN, "", "lastPerKey"),
        ]:
            with pytest.raises(TrunklineError, match=text) as raised:
                await client.subscribe(code + n, {"case": case}).receive()
            assert not raised.value.retryable
        with pytest.raises(TrunklineError, match="first argument"):
            client.provide_table(1)(lambda: None)


@in_loop
async def test_rows_can_be_models_with_tags_and_attributes(address, n):
    @dataclass
    class Order:
        size: int

    async with trunkline.connect(address) as client:
        table, seen = await open_table(client, KEYED + n, filter='tag == "buy" && attrs.desk == 1')
        await table.replace(Response(Order(1), key=side, tag=side, attrs={"desk": 1}) for side in ("buy", "sell"))
        table.set(UUID(int=1), Order(2), tag="buy", attrs={"desk": 1})
        await shows(seen, "live", {"buy": {"size": 1}, str(UUID(int=1)): {"size": 2}})


@pytest.mark.parametrize("is_async", [False, True])
@in_loop
async def test_a_returned_function_cleans_up(address, n, is_async):
    cleaned = []

    def blocking(table, request):
        table.replace(request.params)
        return lambda: cleaned.append(True)

    async def asynchronous(table, request):
        return blocking(table, request)

    async with trunkline.connect(address) as client:
        client.provide_table(KEYED + n, raw=True)(asynchronous if is_async else blocking)
        async with client.table(KEYED + n, {"a": 1}) as seen:
            await shows(seen, "live", {"a": 1})
            assert not cleaned
        await until(lambda: cleaned == [True] and not leftovers())


def test_a_blocking_handler_passes_its_query_and_stops_with_the_table(address, n, caplog):
    stopped = threading.Event()

    def handler(table):
        def query():
            table.set(1, {"id": 1, "price": 2})
            return [{"id": 1, "price": 1}]

        try:
            while True:
                table.replace(query, key=lambda row: row["id"])
                time.sleep(0.01)
        finally:
            stopped.set()

    with sync.connect(address) as client:
        client.provide_table(KEYED + n)(handler)
        with client.table(KEYED + n) as seen:
            seen.ready(timeout=PATIENCE)
            assert seen == {"1": {"id": 1, "price": 2}}
        wait_until(stopped.is_set)
    assert caplog.text == ""


@in_loop
async def test_a_generator_that_marks_its_keys_again_after_an_outage_is_warned(address, n, caplog):
    async with trunkline.connect(address) as client:
        client.provide(KEYED + n)(lambda: iter([SnapshotEnd(), Stale("down"), SnapshotEnd()]))
        async with client.subscribe(KEYED + n):
            await until(lambda: "use provide_table" in caplog.text)


@in_loop
async def test_large_replacements_that_are_overtaken_are_not_encoded(address, n):
    encoded = set()

    def key_of(row):
        encoded.add(row[1])
        return row[0]

    async with trunkline.connect(address) as client:
        table, seen = await open_table(client, KEYED + n)
        await asyncio.gather(*(table.replace([(key, poll) for key in range(1500)], key_of) for poll in range(5)))
        await shows(seen, "live", {str(key): [key, 4] for key in range(1500)})
    assert encoded == {0, 4}


@in_loop
async def test_a_merged_table_names_the_outage_that_it_waits_for(start_dispatcher):
    address = start_dispatcher(services=[{"code": 1, "keep": "lastPerKey", "sendHandler": "all"}]).address
    async with trunkline.connect(address) as client, trunkline.connect(address) as other:
        working, seen = await open_table(client, 1)
        failing, _ = await open_table(other, 1)
        await working.replace({"a": 1})
        failing.stale("down")
        await until(lambda: seen.reason == "down")
        await failing.replace({"b": 2})
        await shows(seen, "live", {"a": 1, "b": 2})


@in_loop
async def test_a_provider_of_a_merged_table_deletes_the_rows_of_its_earlier_run(start_dispatcher):
    address = start_dispatcher(services=[{"code": 1, "keep": "lastPerKey", "sendHandler": "all"}]).address
    async with trunkline.connect(address) as client:
        north, seen = await open_table(client, 1)
        await north.replace({"north": 1})
        async with trunkline.connect(address) as other:
            south, _ = await open_table(other, 1)
            await south.replace({"a": 1, "b": 1})
            await shows(seen, "live", {"north": 1, "a": 1, "b": 1})
        async with trunkline.connect(address) as other:
            south, _ = await open_table(other, 1)
            south.delete("a")
            await south.replace({"c": 1})
            south.delete("b")
            await shows(seen, "live", {"north": 1, "c": 1})
