"""No caller joins a run that has started (PROTOCOL.md §32), and a hidden result fails a call (M-156)."""

import asyncio
import contextlib
import threading

import pytest
from support import PATIENCE, PLAIN, forever, in_loop, until

import trunkline
from trunkline import Response, TrunklineError, sync
from trunkline._session import Session
from trunkline._wire import NO_ROUTE


@pytest.fixture
def sent(monkeypatch):
    """Records the DETACH and CANCEL messages that clients send."""
    seen, send = [], Session.send

    def record(session, kind, payload=None, route=NO_ROUTE):
        if kind.name in ("DETACH", "CANCEL"):
            seen.append(kind.name)
        send(session, kind, payload, route)

    monkeypatch.setattr(Session, "send", record)
    return seen


@pytest.mark.parametrize("first_by", ["request", "subscribe"])
@in_loop
async def test_a_call_gets_its_own_run_beside_one_that_hangs(address, n, first_by):
    started, released = asyncio.Event(), asyncio.Event()

    async def answer():
        if started.is_set():
            return "second"
        started.set()
        await released.wait()
        return "first"

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(answer)
        opened = client.request(PLAIN + n) if first_by == "request" else client.subscribe(PLAIN + n).receive()
        first = asyncio.ensure_future(opened)
        await started.wait()
        assert (await client.request(PLAIN + n)).text() == "second"
        released.set()
        assert (await first).text() == "first"


@in_loop
async def test_a_function_that_returns_an_iterator_is_not_offered_as_a_call(address, n, monkeypatch):
    offers, send = [], Session.send

    def record(session, kind, payload=None, route=NO_ROUTE):
        if kind.name == "OFFER":
            offers.append(payload.calls)
        send(session, kind, payload, route)

    async def ticks():
        yield "tick"
        await forever()

    monkeypatch.setattr(Session, "send", record)
    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(lambda: ticks())
        async with client.subscribe(PLAIN + n) as subscription:
            await subscription.receive()
    assert offers == [[PLAIN + n, PLAIN + n], []]


@in_loop
async def test_a_cancelled_caller_reports_no_timeout(address, n, sent):
    async with trunkline.connect(address) as client:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await client.request(PLAIN + n)
    assert sent == ["CANCEL"]


def test_a_blocking_caller_reports_its_timeout(address, n, sent):
    with sync.connect(address) as client, pytest.raises(TimeoutError):
        client.request(PLAIN + n, timeout=0)
    assert sent == ["DETACH", "CANCEL"]


@pytest.mark.parametrize("kind", ["function", "generator", "async generator"])
@in_loop
async def test_a_new_handler_does_not_wait_for_the_handler_of_a_detached_call(address, n, kind, monkeypatch):
    monkeypatch.setattr("trunkline._providing.CLEANUP_TIMEOUT", 10 * PATIENCE)
    started, released = threading.Event(), threading.Event()

    def function():
        if not started.is_set():
            started.set()
            with contextlib.nullcontext():
                released.wait()
        return "retry"

    def generator():
        with contextlib.nullcontext():
            yield function()

    async def async_generator():
        if not started.is_set():
            started.set()
            try:
                await forever()
            finally:
                await until(released.is_set)
        yield "retry"

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)({"function": function, "generator": generator}.get(kind, async_generator))
        try:
            hung = asyncio.create_task(client.request(PLAIN + n))
            await until(started.is_set)
            with pytest.raises(TimeoutError):
                await client.request(PLAIN + n, timeout=0)
            hung.cancel()
            await until(lambda: not client._router.provider._upstreams)
            assert (await client.request(PLAIN + n)).text() == "retry"
        finally:
            released.set()


@in_loop
async def test_calls_recover_from_a_generator_that_hung_before_any_was_detached(address, n, monkeypatch):
    monkeypatch.setattr("trunkline._providing.CLEANUP_TIMEOUT", 0)
    started, released = threading.Event(), threading.Event()

    def answer():
        if not started.is_set():
            started.set()
            released.wait()
        with contextlib.nullcontext():
            yield "retry"

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(answer)
        upstreams = client._router.provider._upstreams
        try:
            async with client.subscribe(PLAIN + n) as first:
                await first.accepted()
                await until(started.is_set)
            await until(lambda: not upstreams)
            assert (await client.request(PLAIN + n)).text() == "retry"
        finally:
            released.set()


@in_loop
async def test_a_call_fails_if_a_role_filter_hides_its_last_response(start_dispatcher):
    roles = {"user": {"subscribe": "all", "provide": "all", "filter": 'tag != "secret"'}}
    async with trunkline.connect(start_dispatcher(access={"roles": roles, "anonymous": "user"}).address) as client:

        @client.provide(PLAIN)
        async def answer(tags):
            for tag in tags:
                yield Response(tag, tag=tag)

        assert (await client.request(PLAIN, {"tags": ["secret", "result"]})).text() == "result"
        with pytest.raises(TrunklineError, match="FORBIDDEN"):
            await client.request(PLAIN, {"tags": ["progress", "secret"]})


@in_loop
async def test_an_empty_tombstone_does_not_count_as_a_response_before_a_hidden_one(start_dispatcher):
    roles = {"user": {"subscribe": "all", "provide": "all", "filter": 'key != "secret"'}}
    async with trunkline.connect(start_dispatcher(access={"roles": roles, "anonymous": "user"}).address) as client:

        @client.provide(PLAIN)
        async def answer():
            yield Response(key="earlier", removed=True)
            yield Response("result", key="secret")

        with pytest.raises(TrunklineError, match="COMPLETED"):
            await client.request(PLAIN)


@in_loop
async def test_closing_the_client_does_not_make_an_intermediate_response_the_answer(address, n):
    async def progress():
        yield "half"
        await asyncio.Future()

    async with trunkline.connect(address) as provider, trunkline.connect(address) as client:
        call = asyncio.create_task(client.request(PLAIN + n))
        session = client._router.requests.session
        provider.provide(PLAIN + n)(progress)
        await until(lambda: session.arrived > 0)
        await asyncio.sleep(0)
        await client.close()
        with pytest.raises(TrunklineError, match="CLOSED"):
            await call
