import asyncio
import contextlib
import contextvars
import threading

from support import KEYED, PLAIN, in_loop, leftovers, until

import trunkline
from trunkline import _thread_pool
from trunkline._threads import Worker


async def run_in_worker(function):
    with contextlib.closing(Worker()) as worker:
        return await worker.call(function)


@in_loop
async def test_calls_share_a_thread_but_neither_context_nor_cancellation(address, n):
    variable, seen = contextvars.ContextVar("variable", default=None), []

    def handler(number):
        seen.append((threading.current_thread(), variable.get(), trunkline.cancellation().is_set()))
        variable.set(number)

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(handler)
        for number in range(5):
            await client.request(PLAIN + n, {"number": number})
    thread = seen[0][0]
    assert seen == [(thread, None, False)] * 5
    await until(lambda: not thread.is_alive())


@in_loop
async def test_the_thread_of_a_cancelled_call_is_reused_only_after_it_has_returned():
    started, release = threading.Event(), threading.Event()
    blocked = asyncio.create_task(run_in_worker(lambda: (started.set(), release.wait())))
    await until(started.is_set)
    blocked.cancel()
    await asyncio.wait([blocked])
    assert await run_in_worker(lambda: "answered") == "answered"
    assert leftovers() == ["trunkline-handler"]
    release.set()
    await until(lambda: leftovers() == [])


@in_loop
async def test_busy_threads_are_unlimited_and_idle_ones_are_limited():
    count = _thread_pool.MAX_IDLE_THREADS + 10
    barrier = threading.Barrier(count)

    def meet():
        barrier.wait()
        return threading.current_thread()

    threads = await asyncio.gather(*(run_in_worker(meet) for _ in range(count)))
    limit = _thread_pool.MAX_IDLE_THREADS
    assert len(_thread_pool._idle_threads[asyncio.get_running_loop()]) == limit
    await until(lambda: sum(each.is_alive() for each in threads) <= limit)
    _thread_pool.end_idle_threads(asyncio.get_running_loop())


@in_loop
async def test_an_idle_thread_ends_but_not_while_a_worker_holds_it(monkeypatch):
    monkeypatch.setattr(_thread_pool, "IDLE_TIMEOUT", 0.001)
    with contextlib.closing(Worker()) as worker:
        held = await worker.call(threading.current_thread)
        idle = await run_in_worker(threading.current_thread)
        await until(lambda: not idle.is_alive())
        assert await worker.call(threading.current_thread) is held
    await until(lambda: not held.is_alive())


@in_loop
async def test_an_ended_table_does_not_cancel_the_next_handler_of_its_thread(address, n):
    tables = []

    def rows(table):
        tables.append((table, threading.current_thread()))
        table.replace({})

    def write():
        table, thread = tables[0]
        table.set("late", 1)
        return [thread is threading.current_thread()]

    async with trunkline.connect(address) as client:
        client.provide_table(KEYED + n)(rows)
        client.provide(PLAIN + n)(write)
        async with client.table(KEYED + n) as table:
            await table.ready()
        await until(lambda: leftovers() == [])
        assert (await client.request(PLAIN + n)).json() == [True]


@in_loop
async def test_the_thread_local_state_of_a_failed_call_does_not_reach_the_next():
    local = threading.local()

    def refuse():
        local.transaction = "open"
        raise trunkline.TrunklineError("REFUSED", "no")

    with contextlib.suppress(trunkline.TrunklineError):
        await run_in_worker(refuse)
    assert await run_in_worker(lambda: vars(local)) == {}


@in_loop
async def test_each_call_can_create_and_close_an_event_loop():
    def run():
        try:
            loop = asyncio.get_event_loop()
        except RuntimeError:
            loop = asyncio.new_event_loop()
            asyncio.set_event_loop(loop)
        with contextlib.closing(loop):
            return loop.run_until_complete(asyncio.sleep(0, "done"))

    assert [await run_in_worker(run), await run_in_worker(run)] == ["done", "done"]
