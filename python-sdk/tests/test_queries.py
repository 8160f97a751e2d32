"""Queries, invalidation and the commands that wait for them (PROTOCOL.md §53), against a real dispatcher."""

import asyncio
import hashlib
import math
import threading
from dataclasses import dataclass

import pytest
from support import PATIENCE, Dispatcher, forever, in_loop, leftovers, until, wait_until

import trunkline
from trunkline import TrunklineError, _flushes, _invalidating, _query_upstream, command, sync
from trunkline._query_runs import RunLimit, Schedule

TABLE, VALUE, COMMAND, CACHED = 1000, 2000, 3000, 4000
SERVICES = [
    {"code": "1000-1999", "keep": "lastPerKey", "linger": "0s"},
    {"code": "2000-2999", "keep": "last", "linger": "0s"},
    {"code": "3000-3999", "serves": "commands", "deadline": "1m"},
    {"code": "4000-4999", "cache": "1h", "deadline": "1h", "linger": "0s"},
]


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    dispatcher = Dispatcher(tmp_path_factory.mktemp("desk"), services=SERVICES)
    yield dispatcher.address
    dispatcher.kill()


@pytest.fixture(autouse=True)
def patience(monkeypatch):
    """Keeps a busy machine from ending the waits early."""
    monkeypatch.setattr(_invalidating, "PATIENCE", PATIENCE)
    monkeypatch.setattr(_flushes, "FLUSH_TIMEOUT", 2 * PATIENCE)


@dataclass
class Ticket:
    id: int


@dataclass
class StoredTicket(Ticket):
    secret: str = "hidden"


@dataclass
class Search:
    colour: str
    status: str | None = None

    def __post_init__(self):
        self.colour = self.colour.lower()


def by_id(row):
    return row.id


@in_loop
async def test_a_table_sends_the_declared_differences_of_the_selected_requests(desk, n):
    rows, runs = {7: [1, 2], 8: [9]}, []
    async with trunkline.connect(desk) as client:

        @client.provide_query(TABLE + n, key=by_id, rerun=None)
        async def tickets(team: int, limit: int = 10) -> list[Ticket]:
            runs.append(team)
            return [StoredTicket(each) for each in rows[team]]

        params = {"team": 7, "limit": 50}
        async with client.table(TABLE + n, params) as seen, client.table(TABLE + n, {"team": 8}) as other:
            await seen.ready()
            await other.ready()
            assert seen == {"1": {"id": 1}, "2": {"id": 2}}
            async with client.subscribe(TABLE + n, params, start="live") as changes:
                await changes.accepted()
                rows[7] = [2, 3]
                assert await client.invalidate(TABLE + n, {"team": 7})
                received = [await changes.receive() for _ in range(2)]
        assert [(each.key, each.removed) for each in received] == [("1", True), ("3", False)]
        assert sorted(runs) == [7, 7, 8]


@in_loop
async def test_a_safety_rerun_repairs_a_value_and_sends_no_equal_one(desk, n):
    values = [1, 1, 1, 2]
    async with trunkline.connect(desk) as client:

        @client.provide_query(VALUE + n, rerun=0.1)
        def ticket() -> Ticket:
            return StoredTicket(values.pop(0) if values else 2)

        async with client.subscribe(VALUE + n) as seen:
            assert [(await seen.receive()).json() for _ in range(2)] == [{"id": 1}, {"id": 2}]
        await until(lambda: leftovers() == [])


@in_loop
async def test_an_invalidation_matches_the_parsed_params_of_queries_and_cached_answers(desk, n):
    version = 0
    async with trunkline.connect(desk) as client:

        async def read(search: Search):
            return version

        client.provide_query(VALUE + n, rerun=None)(read)
        client.provide(CACHED + n)(read)
        async with client.subscribe(VALUE + n, {"colour": "RED"}) as seen:
            assert (await seen.receive()).json() == 0
            assert (await client.request(CACHED + n, {"colour": "RED"})).json() == 0
            # A request without a status includes the open tickets.
            for params in [{"colour": "red"}, {"status": "open"}, Search("red")]:
                version += 1
                assert await client.invalidate(CACHED + n, {"colour": "blue"})
                assert (await client.request(CACHED + n, {"colour": "RED"})).json() == version - 1
                assert [await client.invalidate(code + n, params) for code in (VALUE, CACHED)] == [True, True]
                assert (await seen.receive()).json() == version
                assert (await client.request(CACHED + n, {"colour": "RED"})).json() == version


def test_a_blocking_command_returns_when_its_clients_table_shows_it(desk, n):
    rows, threads = [], set()
    with sync.connect(desk) as backend, sync.connect(desk) as page:

        @backend.provide_query(TABLE + n, key=by_id)
        def tickets():
            threads.add(threading.current_thread().name)
            yield from list(rows)

        @backend.provide(COMMAND + n)
        def create(fails: bool):
            # The rows take several turns to send.
            rows.extend(Ticket(each) for each in range(len(rows), len(rows) + 2000))
            assert backend.invalidate(TABLE + n)
            if fails:
                raise TrunklineError("REFUSED", "only a part was written")
            return len(rows)

        with page.table(TABLE + n) as seen:
            seen.ready()
            assert sync.command(page, COMMAND + n, {"fails": False}).json() == len(seen) == 2000
            with pytest.raises(TrunklineError, match="only a part"):
                sync.command(page, COMMAND + n, {"fails": True})
            assert len(seen) == 4000
            wait_until(lambda: "trunkline-handler" not in [each.name for each in threading.enumerate()])
    assert threads == {"trunkline-handler"}
    assert backend.invalidate(TABLE + n) is False


@pytest.mark.parametrize("end", ["run", "unsubscribe", "timeout"])
@in_loop
async def test_a_command_waits_for_a_slow_query(desk, n, monkeypatch, end):
    results = asyncio.Queue()
    results.put_nowait([])
    async with trunkline.connect(desk) as client:

        @client.provide_query(TABLE + n, key=by_id)
        async def tickets():
            return await results.get()

        @client.provide(COMMAND + n)
        async def create():
            return await client.invalidate(TABLE + n)

        async with client.table(TABLE + n) as seen:
            await seen.ready()
            if end == "timeout":
                monkeypatch.setattr(_flushes, "FLUSH_TIMEOUT", 0.05)
            answer = asyncio.create_task(command(client, COMMAND + n))
            if end != "timeout":
                await until(lambda: client._router.requests.flushes._pending)
                await client.request(0, {"show": "me"})
                assert not answer.done()
                results.put_nowait([Ticket(1)]) if end == "run" else await seen.close()
            assert (await answer).json() is True
            assert len(seen) == (end == "run")


@pytest.mark.parametrize("key", [None, by_id])
@pytest.mark.parametrize("failure", ["exception", "timeout"])
@in_loop
async def test_a_failed_run_makes_the_stream_stale_and_is_retried(desk, n, monkeypatch, key, failure):
    monkeypatch.setattr(_query_upstream, "RUN_TIMEOUT", 0.2)
    code, is_down = (TABLE if key else VALUE) + n, False
    async with trunkline.connect(desk) as client:

        @client.provide_query(code, key=key)
        async def tickets():
            if is_down and failure == "timeout":
                await forever()
            if is_down:
                raise OSError("the password is wrong")
            return [Ticket(1)]

        async with client.subscribe(code) as seen:
            await seen.receive()
            is_down = True
            await client.invalidate(code)
            await until(lambda: seen.status.state == "stale")
            assert ("more than" if failure == "timeout" else "raised an exception") in seen.status.reason
            is_down = False
            await until(lambda: seen.status.state == "live")


@pytest.mark.parametrize(
    ("code", "key", "params", "error"),
    [
        (TABLE, by_id, {"team": 1}, "FORBIDDEN"),
        (VALUE, None, {"team": 1}, "FORBIDDEN"),
        (VALUE, None, {"team": "one"}, "PARAMS_INVALID"),
        (TABLE, None, {"team": 1}, "needs key="),
        (VALUE, by_id, {"team": 1}, "lastPerKey"),
    ],
)
@in_loop
async def test_a_refusal_is_final(desk, n, code, key, params, error):
    async with trunkline.connect(desk) as client:

        @client.provide_query(code + n, key=key)
        async def tickets(team: int):
            raise TrunklineError("FORBIDDEN", "not a member")

        with pytest.raises(TrunklineError, match=error):
            await client.subscribe(code + n, params).receive()


@in_loop
async def test_mistakes_are_reported(desk, n, caplog):
    async def rows():
        yield 1

    async with trunkline.connect(desk) as client:
        for options in [{}, {"rerun": 0}, {"key": "id"}]:
            with pytest.raises(TrunklineError, match="OPTION_INVALID"):
                client.provide_query(TABLE + n, **options)(rows if not options else list)
        assert await client.invalidate(99) is False
        assert await client.invalidate(TABLE + n, {"team": math.nan}) is False
    assert "UNKNOWN_SERVICE" in caplog.text
    assert "cannot be encoded" in caplog.text


@in_loop
async def test_an_invalidation_outlasts_an_outage(start_dispatcher, monkeypatch, caplog):
    monkeypatch.setattr(_invalidating, "PATIENCE", 0.05)
    dispatcher = start_dispatcher(services=SERVICES)
    async with trunkline.connect(dispatcher.address) as client:
        dispatcher.kill()
        await until(lambda: client.state == "disconnected")
        assert [await client.invalidate(99) for _ in range(3)] == [False] * 3
        assert caplog.text.count("will be repeated") == 1
        await asyncio.to_thread(dispatcher.start)
        # The refusal shows that the dispatcher has received it.
        await until(lambda: "UNKNOWN_SERVICE" in caplog.text)
        await client.request(0, {"show": "me"})
        assert caplog.text.count("UNKNOWN_SERVICE") == 1


@in_loop
async def test_announced_runs_go_first_and_awaited_ones_are_exempt_from_the_limit():
    limit, started = RunLimit(), []
    schedules = [Schedule(limit, math.inf, service=1) for _ in range(7)]

    async def run(number):
        started.append((number, *await schedules[number].begin_run()))

    async def settled():
        for _ in range(5):
            await asyncio.sleep(0)
        return [started.pop(0) for _ in list(started)]

    for each in schedules:
        await each.begin_run()
        each.end_run()
    runs = [asyncio.create_task(run(number)) for number in range(7)]
    for each in schedules[:3]:
        each._set_due("safety")
    assert await settled() == [(0, 0, True), (1, 0, True)]
    for token in (1, 2):
        for each in schedules[3:]:
            each.on_outdated(token)
    assert await settled() == [(3, 2, False), (4, 2, False)]
    schedules[6].on_flush(2)
    assert await settled() == [(6, 2, False)]
    schedules[0].end_run()
    assert await settled() == [(5, 2, False)]
    schedules[1].close()
    assert await settled() == [(2, 0, True)]
    await asyncio.gather(*runs)


@in_loop
async def test_authorizers_have_32_places_each_for_announced_runs_and_safety_reruns():
    limit = RunLimit(is_for_authorizers=True)
    schedules = [Schedule(limit, math.inf, service=1) for _ in range(80)]
    for number, each in enumerate(schedules):
        await each.begin_run()
        each.end_run()
        each._set_due("safety" if number < 40 else "announced")
    await asyncio.sleep(0)
    assert sorted(limit._running.values()) == [False] * 32 + [True] * 32


@in_loop
async def test_a_query_authorizes_a_service_while_slow_queries_fill_the_limit(start_dispatcher):
    team = {"type": "object", "properties": {"team": {"type": "integer"}}, "required": ["team"]}
    services = [
        {"code": VALUE, "perUser": True, "keep": "last", "params": team},
        {"code": TABLE, "keep": "lastPerKey", "params": team, "authorize": VALUE},
        {"code": VALUE + 1, "keep": "last"},
    ]
    names = ["ada", "bob", "backend"]
    tokens = [{"name": each, "role": "all", "sha256": hashlib.sha256(each.encode()).hexdigest()} for each in names]
    access = {"roles": {"all": {"subscribe": "all", "provide": "all"}}, "tokens": tokens}
    address = start_dispatcher(services=services, access=access).address
    members, slow_runs = {("token:ada", 7)}, []
    async with (
        trunkline.connect(address, token="backend") as backend,
        trunkline.connect(address, token="ada") as ada,
        trunkline.connect(address, token="bob") as bob,
    ):

        @backend.provide_query(VALUE, rerun=None)
        def is_member(team: int) -> bool:
            return (trunkline.user(), team) in members

        @backend.provide_query(TABLE, key=by_id)
        async def tickets(team: int):
            return [Ticket(team)]

        @backend.provide_query(VALUE + 1, rerun=None)
        async def slow(number: int):
            slow_runs.append(number)
            return await forever() if slow_runs.count(number) > 1 else 0

        reports = [ada.subscribe(VALUE + 1, {"number": each}) for each in range(5)]
        await asyncio.gather(*(each.receive() for each in reports))
        with pytest.raises(TrunklineError, match="FORBIDDEN"):
            await bob.table(TABLE, {"team": 7}).ready()
        async with ada.table(TABLE, {"team": 7}) as seen:
            await seen.ready()
            assert seen == {"7": {"id": 7}}
            await backend.invalidate(VALUE + 1)
            await until(lambda: len(slow_runs) == 9)
            members.clear()
            assert await backend.invalidate(VALUE, {"user": "token:ada", "team": 7})
            await until(lambda: seen.status == "ended")
            assert (seen.error.code, seen, len(slow_runs)) == ("FORBIDDEN", {}, 9)
