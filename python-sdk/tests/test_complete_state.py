"""A table is live only while its state is complete (PROTOCOL.md §31)."""

import asyncio
import json
import os
import subprocess
import threading
from collections import namedtuple
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal

import pytest
from support import KEYED, PATIENCE, in_loop, until, wait_until

import trunkline
from trunkline import Gap, Live, Message, Response, SnapshotEnd, Status, TrunklineError, _payloads, sync
from trunkline._same_value import is_same_value
from trunkline._table_state import TableState
from trunkline._wire import Frame, LoadPhase, Route, Type

# No test runs long enough for a warning.
PATIENT = [{"code": KEYED, "keep": "lastPerKey", "linger": "0s", "loadWait": "10m"}]

SIGN_TOKENS = """
const { generateKeyPairSync, sign } = require('node:crypto');
const { publicKey, privateKey } = generateKeyPairSync('ed25519');
const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
const tokens = JSON.parse(process.argv[1]).map((claims) => {
  const text = `${encode({ alg: 'EdDSA' })}.${encode({ ...claims, exp: Date.now() / 1000 + 3600 })}`;
  return `${text}.${sign(null, Buffer.from(text), privateKey).toString('base64url')}`;
});
console.log(JSON.stringify([publicKey.export({ type: 'spki', format: 'pem' }), ...tokens]));
"""


@pytest.fixture
def states(monkeypatch):
    """Records every status and contents of the test's table, including those that `changes()` would merge."""
    seen, update = [], TableState._update_status

    def record(state):
        update(state)
        if seen[-1:] != [current := (state.status[0], state.rows.copy())]:
            seen.append(current)

    monkeypatch.setattr(TableState, "_update_status", record)
    return seen


class Source:
    """A provider whose handler yields only what the test passes to it."""

    def __init__(self, client, code):
        self.client, self.runs, self.outputs = client, asyncio.Queue(), None
        client.provide(code)(self.feed)

    async def feed(self):
        self.runs.put_nowait(outputs := asyncio.Queue())
        while (output := await outputs.get()) is not None:
            yield output
            outputs.task_done()

    async def next_run(self):
        self.outputs = await self.runs.get()

    async def send(self, *outputs, **rows):
        """Yields the rows and then the outputs, and waits until the dispatcher has processed them."""
        for output in (*(Response(value, key=key) for key, value in rows.items()), *outputs):
            self.outputs.put_nowait(output)
        await self.outputs.join()
        await round_trip(self.client)

    async def load(self, table, **rows):
        await self.next_run()
        await self.send(SnapshotEnd(), **rows)
        await table.ready()

    def end(self):
        self.outputs.put_nowait(None)


async def round_trip(client):
    await client.request(0, {"show": "me"})


@in_loop
async def test_a_table_is_loading_until_the_provider_has_sent_every_key(start_dispatcher, states):
    async with trunkline.connect(start_dispatcher(services=PATIENT).address) as client, client.table(KEYED) as table:
        source, ready = Source(client, KEYED), asyncio.create_task(table.ready())
        await source.next_run()
        await source.send(a=1)
        await until(lambda: table)
        assert (table.status, ready.done()) == ("loading", False)
        await source.send(SnapshotEnd(), b=2)
        await ready
        assert [rows for status, rows in states if status != "loading"] == [{"a": 1, "b": 2}]


def test_a_blocking_table_is_loading_until_a_blocking_provider_has_sent_every_key(start_dispatcher):
    may_finish = threading.Event()

    def rows():
        yield Response(1, key="a")
        may_finish.wait(PATIENCE)
        yield Response(2, key="b")
        yield SnapshotEnd()
        trunkline.cancellation().wait()

    with sync.connect(start_dispatcher(services=PATIENT).address) as client, client.table(KEYED) as table:
        client.provide(KEYED)(rows)
        wait_until(lambda: table)
        status = table.status
        may_finish.set()
        table.ready(PATIENCE)
        assert (status, table) == ("loading", {"a": 1, "b": 2})


@pytest.mark.parametrize("trouble", ["reconnect", "dispatcher restart", "provider restart", "gap", "token renewal"])
@in_loop
async def test_a_table_keeps_its_rows_until_the_new_state_is_complete(start_dispatcher, tmp_path, states, trouble):
    claims = [{"sub": "ada", "role": "user", "hidden": hidden} for hidden in ("x", "y")]
    output = subprocess.check_output([os.environ.get("NODE", "node"), "-e", SIGN_TOKENS, json.dumps(claims)])
    key, token, renewed = json.loads(output)
    (tmp_path / "key.pem").write_text(key)
    roles = {
        "feed": {"provide": "all", "admin": ["view"]},
        "user": {"subscribe": "all", "filter": "key != claims.hidden"},
    }
    jwt = {"keysFile": "key.pem", "audience": False, "roles": ["user"]}
    access = {"roles": roles, "anonymous": "feed", "jwt": jwt}
    dispatcher = start_dispatcher(services=PATIENT, access=access)
    old = {"same": [1], "changed": 1, "retyped": [1], "gone": 1}
    new = {"same": [1], "changed": 2, "retyped": [True], "added": 1}

    async with (
        trunkline.connect(dispatcher.address) as provider,
        trunkline.connect(dispatcher.address, token=lambda: token) as client,
        client.table(KEYED) as table,
    ):
        source = Source(provider, KEYED)
        await source.load(table, **old)
        same, changes = table["same"], table.changes()
        await anext(changes)
        del states[:-1]
        session = client._router.requests.session
        if trouble == "reconnect":
            session.close(TrunklineError("SESSION_LOST", retryable=True))
        elif trouble == "dispatcher restart":
            dispatcher.restart()
        elif trouble == "provider restart":
            provider.withdraw(KEYED)
            source = Source(provider, KEYED)
        elif trouble == "gap":
            await source.send(Gap())
        else:
            # A token with other permissions ends the session.
            token = renewed
            session.send(Type.RENEW, _payloads.Renew(token))
        await source.next_run()
        await source.send(changed=2, added=1)
        await until(lambda: "added" in table._state._target)
        assert (table.status, table) == ("stale", old)
        await source.send(SnapshotEnd(), same=[1], retyped=[True])
        await table.ready()
        assert states == [("live", old), ("stale", old), ("live", new)]
        assert await anext(changes) == {"changed", "retyped", "gone", "added"}
        assert table["same"] is same
        assert table["retyped"][0] is True


@in_loop
async def test_a_gap_in_the_new_state_does_not_replace_the_rows(address, n, states, monkeypatch):
    monkeypatch.setattr("trunkline._table_state.TableState._retry_later", lambda _: None)
    async with trunkline.connect(address) as client, client.table(KEYED + n) as table:
        await Source(client, KEYED + n).load(table, a=1, b=2)
        del states[:-1]
        client.withdraw(KEYED + n)
        source = Source(client, KEYED + n)
        await source.next_run()
        await source.send(a=3)
        feed = table._state._feed
        gap = _payloads.Gap(reason="overflow").encode()
        client._router.on_message(Frame(Type.GAP, Route(KEYED + n, feed.line.id), gap, 0))
        await source.send(SnapshotEnd(), b=4)
        await until(lambda: table._state._phase == LoadPhase.COMPLETE)
        table._state.subscribe()
        await table.ready()
        assert states == [("live", {"a": 1, "b": 2}), ("stale", {"a": 1, "b": 2}), ("live", {"a": 3, "b": 4})]


@in_loop
async def test_a_table_that_has_seen_a_mark_does_not_trust_an_expired_wait(start_dispatcher, states):
    async with trunkline.connect(start_dispatcher(services=PATIENT).address) as client, client.table(KEYED) as table:
        await Source(client, KEYED).load(table, a=1)
        del states[:-1]
        for phase in (LoadPhase.LOADING, LoadPhase.ASSUMED):
            client._router.on_message(Frame(Type.LOAD, Route(KEYED, table._state._feed.line.id, phase), b"", 0))
        assert table.status == "stale"
        table._state._on_mark_overdue()
        assert table.status == "live"


@in_loop
async def test_the_silence_of_a_source_neither_deletes_nor_confirms_an_earlier_row(start_dispatcher, tmp_path):
    rows = tmp_path / "rows"
    rows.write_text('{"id":"a","at":1}\n{"id":"b","at":2}\n')
    source = {"command": ["tail", "-f", str(rows)], "key": "/id", "body": "/at"}
    dispatcher = start_dispatcher(services=[{"code": KEYED, "source": source}])
    async with trunkline.connect(dispatcher.address) as client, client.table(KEYED) as table:
        await table.ready()
        dispatcher.kill()
        rows.write_text('{"id":"a","at":3}\n')
        dispatcher.start()
        await until(lambda: table.get("a") == 3)
        assert (table.status, dict(table)) == ("stale", {"a": 3, "b": 2})
        assert "has not sent every row again" in table.reason
        with rows.open("a") as file:
            file.write('{"id":"b","at":4}\n')
        await table.ready()
        assert dict(table) == {"a": 3, "b": 4}


@in_loop
async def test_a_load_message_with_an_unknown_phase_is_ignored(start_dispatcher):
    async with trunkline.connect(start_dispatcher(services=PATIENT).address) as client, client.table(KEYED) as table:
        source = Source(client, KEYED)
        await source.next_run()
        for outputs, status in (((), "loading"), ((SnapshotEnd(),), "live")):
            await source.send(*outputs, a=1)
            await until(lambda status=status: table and table.status == status)
            client._router.on_message(Frame(Type.LOAD, Route(KEYED, table._state._feed.line.id, 7), b"", 0))
            assert table.status == status


@pytest.mark.parametrize("is_reload", [False, True])
@in_loop
async def test_a_successful_end_completes_the_state(address, n, is_reload):
    async with trunkline.connect(address) as client, client.table(KEYED + n) as table:
        if is_reload:
            await Source(client, KEYED + n).load(table, a=0)
            client.withdraw(KEYED + n)
        source = Source(client, KEYED + n)
        await source.next_run()
        await source.send(a=1, b=2)
        source.end()
        await table.ready()
        assert (table, table.error) == ({"a": 1, "b": 2}, None)


@in_loop
async def test_a_table_that_completes_with_an_undecodable_value_fails(address, n):
    async with trunkline.connect(address) as client, client.table(KEYED + n) as table:
        source = Source(client, KEYED + n)
        await source.next_run()
        await source.send(a=1, b="not JSON")
        source.end()
        with pytest.raises(TrunklineError, match="BODY_INVALID"):
            await table.ready()
        assert (table.status, table.error.code, table) == ("ended", "BODY_INVALID", {"a": 1})


@in_loop
async def test_a_subscription_beside_a_table_has_no_events_for_loads(address, n):
    async with trunkline.connect(address) as client, client.table(KEYED + n) as table:
        subscription = client.subscribe(KEYED + n, removals=True)
        source = Source(client, KEYED + n)
        await source.load(table, a=1)
        source.end()
        events = [type(each) async for each in subscription.events()]
        assert [each for each in events if each is not Status] == [SnapshotEnd, Message]


@pytest.mark.parametrize("is_blocking", [False, True])
@in_loop
async def test_only_a_later_live_confirms_the_value_of_an_earlier_run(start_dispatcher, is_blocking):
    may_confirm = threading.Event()

    async def first():
        yield "closed"
        await asyncio.Event().wait()

    async def changes():
        yield Live()
        await asyncio.to_thread(may_confirm.wait, PATIENCE)
        yield Live()
        await asyncio.Event().wait()

    def blocking_changes():
        yield Live()
        may_confirm.wait(PATIENCE)
        yield Live()
        trunkline.cancellation().wait()

    dispatcher = start_dispatcher(services=[{"code": 1, "keep": "last", "loadWait": "50ms"}])
    async with trunkline.connect(dispatcher.address) as client, client.subscribe(1) as subscription:
        events = subscription.events()
        client.provide(1)(first)
        while not isinstance(await anext(events), Message):
            pass
        client.withdraw(1)
        client.provide(1)(blocking_changes if is_blocking else changes)
        async for event in events:
            assert event.state == "stale"
            if "has not sent the current value" in event.reason:
                break
        may_confirm.set()
        assert (await anext(events)).state == "live"


@in_loop
async def test_a_handler_that_never_completes_its_table_gets_one_warning(start_dispatcher, caplog):
    def warnings():
        return [each for each in caplog.messages if "yield SnapshotEnd()" in each]

    dispatcher = start_dispatcher(services=[{"code": 4711, "keep": "lastPerKey", "loadWait": "50ms"}])
    async with trunkline.connect(dispatcher.address) as client, client.table(4711) as table:
        source = Source(client, 4711)
        for _ in range(2):
            await source.next_run()
            await source.send(a=1)
            await until(lambda: "SnapshotEnd()" in table.reason)
            await round_trip(client)
            assert (table.status, len(warnings())) == ("loading", 1)
            await asyncio.to_thread(dispatcher.restart)


@dataclass
class Row:
    value: object
    note: str = field(default="", compare=False)


class Incomparable:
    def __eq__(self, other):
        raise AssertionError("the values were compared with ==")


Point = namedtuple("Point", "x y")
NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)


def cycle():
    value = []
    value += [value, value]
    return value


@pytest.mark.parametrize(
    "create",
    [
        lambda: json.loads('{"a": [1000, 1.5, "text", null, true, NaN], "b": {}}'),
        lambda: Row([Row(Decimal("1.10")), NOON + timedelta(1), Point(1, [2]), {1, 2}, bytearray(b"a")]),
    ],
)
def test_values_with_the_same_types_and_contents_are_the_same(create):
    assert is_same_value(create(), create())


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (1, True),
        ([1], [1.0]),
        (0.0, -0.0),
        ([1], [1, 2]),
        ((1, 2), Point(1, 2)),
        ({"a": 1}, {"a": True}),
        ({"a": 1}, {"a": 1, "b": 2}),
        ({1: 1}, {True: 1}),
        ({1}, {1.0}),
        (Decimal("1.0"), Decimal("1.00")),
        (NOON, NOON.astimezone(timezone(timedelta(hours=1)))),
        (Row(1), Row(True)),
        (Row(1, "a"), Row(1, "b")),
        (Row(Incomparable()), Row(Incomparable())),
        (cycle(), cycle()),
    ],
)
def test_values_that_an_application_can_tell_apart_differ(one, other):
    assert not is_same_value(one, other)
