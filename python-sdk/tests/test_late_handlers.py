"""Handlers that still run after the end of their streams."""

import asyncio
import contextlib
import math
import threading

import pytest
from support import KEYED, PATIENCE, PLAIN, forever, in_loop, until

import trunkline
from trunkline import TrunklineError, sync


@contextlib.asynccontextmanager
async def late_provider(kind, address, code, **options):
    """Yields the provider's internals, and the event that lets its handlers stop."""
    released = threading.Event()

    def blocking(number=0):
        yield number
        trunkline.cancellation().wait()
        released.wait()

    async def asynchronous(number=0):
        try:
            yield number
            await forever()
        finally:
            await until(released.is_set)

    async with contextlib.AsyncExitStack() as stack:
        if kind == "sync":
            provider = stack.enter_context(sync.connect(address, **options))
        else:
            provider = await stack.enter_async_context(trunkline.connect(address, **options))
        stack.callback(released.set)
        provider.provide(code)(blocking if kind == "sync" else asynchronous)
        yield (provider._client if kind == "sync" else provider)._router.provider, released


def levels(caplog):
    return [
        each.levelname
        for each in caplog.records
        if "cancellation()" in each.message and "cleanup_timeout" in each.message
    ]


@pytest.mark.parametrize("kind", ["sync", "asyncio"])
@pytest.mark.parametrize("has_successor", [False, True])
@in_loop
async def test_late_handlers_cause_one_warning_and_one_error_beside_successors(address, n, kind, has_successor, caplog):
    async with (
        trunkline.connect(address) as client,
        late_provider(kind, address, PLAIN + n, cleanup_timeout=0.01) as (provider, released),
    ):
        for number in range(3):
            async with client.subscribe(PLAIN + n, {"number": number}) as first:
                await first.receive()
        await until(lambda: levels(caplog) and not provider._upstreams)
        for number in range(3 if has_successor else 0):
            await client.subscribe(PLAIN + n, {"number": number}).receive()
        released.set()
        await until(lambda: not provider.cleanups._stopping)
    assert levels(caplog) == (["WARNING", "ERROR"] if has_successor else ["WARNING"])


@pytest.mark.parametrize(("kind", "timeout"), [("sync", None), ("asyncio", math.inf)])
@in_loop
async def test_the_stream_is_stale_during_an_unlimited_wait(address, n, kind, timeout, monkeypatch, caplog):
    monkeypatch.setattr("trunkline._providing.CLEANUP_TIMEOUT", 0)
    async with (
        trunkline.connect(address) as client,
        late_provider(kind, address, PLAIN + n, cleanup_timeout=timeout) as (provider, released),
    ):
        async with client.subscribe(PLAIN + n) as first:
            await first.receive()
        await until(lambda: not provider._upstreams)
        async with client.subscribe(PLAIN + n) as second:
            receiving = asyncio.ensure_future(second.receive())
            await until(lambda: second.status.state == "stale")
            assert "previous handler" in second.status.reason
            released.set()
            await receiving
            assert second.status.state == "live"
    assert levels(caplog) == []


@in_loop
async def test_without_the_option_a_request_stays_unanswered_during_the_wait(address, n, monkeypatch):
    monkeypatch.setattr("trunkline._cleanups.STALE_AFTER", 0)
    monkeypatch.setattr("trunkline._providing.CLEANUP_TIMEOUT", 0.5)
    reports = []
    monkeypatch.setattr("trunkline._upstream.Upstream.report_waiting", lambda upstream: reports.append(upstream))
    async with trunkline.connect(address) as client, late_provider("asyncio", address, PLAIN + n) as (provider, _):
        for _ in range(2):
            async with client.subscribe(PLAIN + n) as subscription:
                await subscription.receive()
            await until(lambda: not provider._upstreams)
    assert reports == []


@in_loop
async def test_a_table_is_live_once_the_handler_that_has_waited_sends_its_rows(address, n):
    released = asyncio.Event()

    async def handler(table):
        await table.replace({"a": 1})
        return released.wait

    async with trunkline.connect(address, cleanup_timeout=None) as client:
        client.provide_table(KEYED + n)(handler)
        async with client.table(KEYED + n) as first:
            assert first.reason == "waiting for the provider to send the current state"
            await until(lambda: first.status == "live")
        await until(lambda: not client._router.provider._upstreams)
        async with client.table(KEYED + n) as second:
            await until(lambda: "previous handler" in second.reason)
            released.set()
            await until(lambda: second.status == "live")
            assert dict(second) == {"a": 1}


@pytest.mark.parametrize("kind", ["sleeping", "callback", "finally"])
@in_loop
async def test_close_waits_longer_only_for_a_cleanup_that_has_started(address, n, kind, monkeypatch):
    monkeypatch.setattr("trunkline._cleanups.CLOSE_TIMEOUT", 0)
    monkeypatch.setattr("trunkline._client.CLEANUP_TIMEOUT", 10 * PATIENCE)
    started, released = threading.Event(), threading.Event()

    def blocking():
        if kind == "callback":
            trunkline.cancellation().add_callback(released.wait)
        started.set()
        released.wait()

    async def asynchronous():
        try:
            started.set()
            await forever()
        finally:
            await until(released.is_set)

    client = await trunkline.connect(address, cleanup_timeout=None)
    client.provide(PLAIN + n)(asynchronous if kind == "finally" else blocking)
    async with client.subscribe(PLAIN + n):
        await until(started.is_set)
    closing = asyncio.create_task(client.close())
    done, _ = await asyncio.wait([closing], timeout=PATIENCE if kind == "sleeping" else 0.1)
    released.set()
    await closing
    assert bool(done) is (kind == "sleeping")


@pytest.mark.parametrize("timeout", [-1, math.nan, "4s", True])
def test_an_invalid_cleanup_timeout_is_rejected(address, timeout):
    with pytest.raises(TrunklineError, match="cleanup_timeout must be"):
        sync.connect(address, cleanup_timeout=timeout)


@in_loop
async def test_the_deadline_applies_while_the_stream_is_stale_from_the_wait(start_dispatcher):
    address = start_dispatcher(defaults={"deadline": "1s"}).address
    started, released = asyncio.Event(), asyncio.Event()

    async def handler():
        try:
            started.set()
            yield await forever()
        finally:
            await released.wait()

    async with trunkline.connect(address, cleanup_timeout=None) as client:
        client.provide(PLAIN)(handler)
        async with client.subscribe(PLAIN):
            await started.wait()
        await until(lambda: not client._router.provider._upstreams)
        with pytest.raises(TrunklineError, match="deadline"):
            await client.subscribe(PLAIN).receive()
        released.set()
