"""How the handlers of providers end, and their cleanup."""

import asyncio
import contextlib
import itertools
import queue
import signal
import threading

import pytest
from support import KEYED, LOSSLESS, PATIENCE, PLAIN, QUEUE, forever, in_loop, leftovers, python, until

import trunkline
from trunkline import Response, TrunklineError, sync


class HostileError(BaseException):
    def __str__(self):
        raise SystemExit

    __repr__ = __str__


class BareError(TrunklineError):
    def __init__(self):
        pass


FAILURES = [
    lambda: SystemExit(1),
    HostileError,
    GeneratorExit,
    asyncio.CancelledError,
    lambda: BaseExceptionGroup("group", [SystemExit(), ValueError()]),
    BareError,
    lambda: TrunklineError("COMPLETED"),
    lambda: TrunklineError("EXITED", exit="one"),
]


@in_loop
async def test_whatever_a_handler_raises_fails_its_stream_and_is_logged(address, caplog):
    def function(index):
        raise FAILURES[index]()

    async def coroutine(index):
        function(index)

    def generator(index):
        yield "first"
        function(index)

    async def async_generator(index):
        yield "first"
        function(index)

    async with trunkline.connect(address) as client:
        for code, handler in enumerate((function, coroutine, generator, async_generator), 1940):
            client.provide(code)(handler)
            for index in range(len(FAILURES)):
                caplog.clear()
                with pytest.raises(TrunklineError, match="HANDLER_FAILED"):
                    await client.request(code, {"index": index})
                assert f"the handler of service {code}" in caplog.text


@in_loop
async def test_the_error_of_a_handlers_own_call_is_logged_and_not_sent(address, caplog):
    async with trunkline.connect(address) as client:
        calls = [
            lambda: client.request(999_999),
            lambda: client.request(1951),
            lambda: client.request(1952, timeout=0.01),
            lambda: client.publish(999_999, "job"),
        ]

        @client.provide(1950)
        async def outer(index):
            await calls[index]()

        @client.provide(1951)
        async def inner():
            raise TrunklineError("REFUSED", "for backends only")

        for index, code in enumerate(("UNKNOWN_SERVICE", "REFUSED", "TIMEOUT", "UNKNOWN_SERVICE")):
            caplog.clear()
            with pytest.raises(TrunklineError, match=r"^HANDLER_FAILED: the provider's handler raised") as raised:
                await client.request(1950, {"index": index})
            assert raised.value.retryable == (code == "TIMEOUT")
            assert f"Error: {code}" in caplog.text
        with pytest.raises(TrunklineError, match="REFUSED: for backends only"):
            await client.request(1951)


@in_loop
async def test_a_table_is_retried_after_a_retryable_inner_error_and_ends_after_a_refusal(address, n, caplog):
    async with trunkline.connect(address) as client:
        runs = []

        @client.provide(PLAIN + n)
        async def inner():
            runs.append(None)
            raise TrunklineError("FORBIDDEN", "ledger 77", retryable=len(runs) == 1)

        @client.provide_table(KEYED + n)
        async def outer(table):
            await client.request(PLAIN + n)

        with pytest.raises(TrunklineError, match=r"^REFUSED: the provider refused the request$") as raised:
            async with asyncio.timeout(PATIENCE), client.subscribe(KEYED + n) as subscription:
                async for _ in subscription:
                    pass
        assert (len(runs), raised.value.retryable) == (2, False)
        assert "the handler of service" in caplog.text


@in_loop
async def test_whatever_a_consumer_a_listener_or_a_token_function_raises_is_contained(address, n):
    def failing():
        failures = iter(FAILURES)

        async def function(*_):
            if failure := next(failures, None):
                raise failure()
            return ""

        return function

    async def handle(message):
        await fail()
        if message.sequence == len(FAILURES) + 1:
            consumer.stop()

    fail, token = failing(), failing()
    async with trunkline.connect([address] * 10, token=token, on_state=failing()) as client:
        await client.publish_many(QUEUE + n, range(len(FAILURES) + 1))
        consumer = client.consumer(QUEUE + n, group="g")
        await consumer.run(handle)


@pytest.mark.parametrize("scope", ["task group", "timeout"])
@in_loop
async def test_a_scope_that_cancels_its_generator_at_a_yield_fails_the_stream(address, n, scope, caplog):
    async def read_feed():
        raise ConnectionError("the feed closed")

    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def feed():
            async with asyncio.TaskGroup() if scope == "task group" else asyncio.timeout(0) as group:
                if scope == "task group":
                    group.create_task(read_feed())
                while True:
                    yield 1

        with pytest.raises(TrunklineError, match="HANDLER_FAILED"):
            await client.request(PLAIN + n)
    assert ("the feed closed" if scope == "task group" else "TimeoutError") in caplog.text


@in_loop
async def test_a_generator_can_recover_from_a_task_that_fails_while_it_yields(address, n):
    async def read_feed():
        raise ConnectionError

    async with trunkline.connect(address) as client:

        @client.provide(LOSSLESS + n)
        async def feed():
            numbers = itertools.count()
            for _ in range(3):
                try:
                    async with asyncio.TaskGroup() as group:
                        group.create_task(read_feed())
                        for number in numbers:
                            yield number
                except* ConnectionError:
                    pass
            yield next(numbers)

        received = [each.json() async for each in client.subscribe(LOSSLESS + n)]
    assert received == list(range(len(received)))
    assert len(received) > 3


@in_loop
async def test_closing_a_generator_in_a_task_group_is_no_failure(address, n, caplog):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def feed():
            async with asyncio.TaskGroup() as group:
                group.create_task(forever())
                yield Response("done", final=True)

        assert (await client.request(PLAIN + n)).text() == "done"
    assert caplog.text == ""


@in_loop
async def test_a_failure_during_cleanup_is_logged(address, caplog):
    def blocking():
        yield 1
        trunkline.cancellation().wait()
        raise ValueError("in a thread")

    async def asynchronous():
        yield 1
        with contextlib.suppress(asyncio.CancelledError):
            await forever()
        raise ValueError("in the loop")

    async with trunkline.connect(address) as client:
        for code, handler in enumerate((blocking, asynchronous), 1950):
            client.provide(code)(handler)
            async with client.subscribe(code) as subscription:
                await subscription.receive()
    assert "in a thread" in caplog.text and "in the loop" in caplog.text


@in_loop
async def test_a_handler_that_is_not_provided_yet_is_requested_again(start_dispatcher):
    outcomes = ["answer", None]

    async def handler():
        if (outcome := outcomes.pop()) is None:
            raise TrunklineError("NOT_PROVIDED")
        return outcome

    async with trunkline.connect(start_dispatcher(defaults={"resendAfter": "20ms"}).address) as client:
        client.provide(PLAIN)(handler)
        assert (await client.request(PLAIN)).text() == "answer"


@pytest.mark.parametrize("kind", ["blocking", "async"])
@in_loop
async def test_a_new_handler_waits_for_the_cleanup_of_the_previous_one(address, n, kind, monkeypatch):
    monkeypatch.setattr("trunkline._providing.CLEANUP_TIMEOUT", 2 * PATIENCE)
    steps, may_finish = [], threading.Event()

    def blocking(symbol):
        steps.append(f"start {symbol}")
        try:
            yield 1
            may_finish.wait()
            yield 2
        finally:
            steps.append(f"stop {symbol}")

    async def asynchronous(symbol):
        steps.append(f"start {symbol}")
        try:
            yield 1
            await forever()
        finally:
            await until(may_finish.is_set)
            steps.append(f"stop {symbol}")

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(blocking if kind == "blocking" else asynchronous)
        async with client.subscribe(PLAIN + n, {"symbol": "A"}) as first:
            await first.receive()
        # The second subscriber gives up, and the third still has to wait for the first handler.
        for is_last in (False, True):
            await until(lambda: not client._router.provider._upstreams)
            waiting = await client.subscribe(PLAIN + n, {"symbol": "A"}).__aenter__()
            await until(lambda: client._router.provider._upstreams)
            if not is_last:
                await waiting.close()
        await client.subscribe(PLAIN + n, {"symbol": "B"}).receive()
        may_finish.set()
        await waiting.receive()
        assert waiting.status in (trunkline.Status("live"), trunkline.Status("ended", "the stream has completed"))
        assert [each for each in steps if each.endswith("A")][:3] == ["start A", "stop A", "start A"]


@pytest.mark.parametrize("is_overdue", [False, True])
@in_loop
async def test_a_handler_is_awaited_up_to_the_limit_whatever_its_code(address, n, is_overdue, monkeypatch, caplog):
    monkeypatch.setattr("trunkline._providing.CLEANUP_TIMEOUT", 0 if is_overdue else 2 * PATIENCE)
    steps, released = [], threading.Event()

    def poll():
        steps.append("start")
        if len(steps) == 1:
            released.wait()
            steps.append("stop")
        yield 1

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(lambda other=False: 0 if other else poll())
        async with client.subscribe(PLAIN + n):
            await until(lambda: steps)
        await until(lambda: not client._router.provider._upstreams)
        async with client.subscribe(PLAIN + n) as second:
            await client.request(PLAIN + n, {"other": True})
            if not is_overdue:
                released.set()
            await second.receive()
            assert steps == (["start", "start"] if is_overdue else ["start", "stop", "start"])
            released.set()
    assert ("has not stopped yet" in caplog.text) is is_overdue


@in_loop
async def test_a_function_that_hangs_delays_a_retry_only_briefly(address, n, monkeypatch):
    monkeypatch.setattr("trunkline._providing.CLEANUP_TIMEOUT", 0.05)
    started, released = threading.Event(), threading.Event()

    def answer():
        if started.is_set():
            return "retry"
        started.set()
        with contextlib.nullcontext():
            return released.wait()

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(answer)
        async with client.subscribe(PLAIN + n):
            await until(started.is_set)
        await until(lambda: not client._router.provider._upstreams)
        assert (await client.request(PLAIN + n)).text() == "retry"
        released.set()


@pytest.mark.parametrize("kind", ["wait", "callback", "subscription"])
@in_loop
async def test_blocking_generators_of_a_quiet_source_end_with_their_subscribers(address, n, kind, caplog):
    finished = []

    def quiet(number):
        try:
            yield number
            if kind == "wait":
                trunkline.cancellation().wait()
            elif kind == "callback":
                source = queue.SimpleQueue()
                trunkline.cancellation().add_callback(lambda: source.put(None))
                yield from iter(source.get, None)
            else:
                with provider.subscribe(1960) as source:
                    yield from (message.body for message in source)
        finally:
            finished.append(number)

    def idle():
        trunkline.cancellation().wait()
        yield

    with sync.connect(address) as provider:
        provider.provide(PLAIN + n)(quiet)
        provider.provide(1960)(idle)
        async with trunkline.connect(address) as client:
            for number in range(20):
                async for _ in client.subscribe(PLAIN + n, {"number": number}):
                    break
            await until(lambda: len(finished) == 20 and not leftovers())
    assert caplog.text == ""


def test_cancellation_exists_only_in_a_handler():
    with pytest.raises(TrunklineError, match="STATE_INVALID"):
        trunkline.cancellation()


def test_a_handler_can_close_their_client(address, n, monkeypatch):
    monkeypatch.setattr("trunkline._client.CLEANUP_TIMEOUT", 2 * PATIENCE)
    closed = threading.Event()
    client = sync.connect(address)

    @client.provide(PLAIN + n)
    def close():
        client.close()
        closed.set()

    with sync.connect(address) as other, other.subscribe(PLAIN + n):
        assert closed.wait(PATIENCE)


def test_a_task_that_exits_does_not_end_a_blocking_client(address, n):
    async def leave():
        raise SystemExit

    async def handler():
        await asyncio.create_task(leave())

    with sync.connect(address) as client:
        client.provide(PLAIN + n)(handler)
        with pytest.raises(TrunklineError, match="HANDLER_FAILED"):
            client.request(PLAIN + n)


@pytest.mark.parametrize("handler", ["lambda *_: sys.exit(3)", "once"])
def test_a_signal_handler_that_exits_is_not_mistaken_for_a_failure(address, n, handler):
    source = f"""
import asyncio, signal, sys, time, trunkline
def once(number, frame):
    signal.signal(number, signal.SIG_DFL)
    sys.exit(3)
signal.signal(signal.SIGTERM, {handler})
async def busy():
    print("started")
    while True: time.sleep(0.01)
async def main():
    async with trunkline.connect(sys.argv[1]) as client:
        client.provide(int(sys.argv[2]))(busy)
        await client.serve_forever()
asyncio.run(main())
"""
    with sync.connect(address) as client, python(source, address, PLAIN + n) as program:
        try:
            subscription = client.subscribe(PLAIN + n)
            assert program.stdout.readline() == "started\n"
            program.send_signal(signal.SIGTERM)
            assert program.wait(PATIENCE) == 3
        finally:
            program.kill()
        client.provide(PLAIN + n)(lambda: "another provider")
        assert subscription.receive(PATIENCE).text() == "another provider"


def test_a_loop_that_ends_without_closing_its_client_leaves_the_stream_to_another_provider(address, n, caplog):
    async def main():
        client = await trunkline.connect(address)

        @client.provide(PLAIN + n)
        async def feed():
            yield "first"
            await forever()

        await asyncio.to_thread(subscription.receive)

    with sync.connect(address) as other, other.subscribe(PLAIN + n) as subscription:
        asyncio.run(main())
        other.provide(PLAIN + n)(lambda: "second")
        assert subscription.receive(PATIENCE).text() == "second"
    assert "failed" not in caplog.text


@in_loop
async def test_the_return_value_of_a_generator_is_ignored_with_a_warning(address, n, caplog):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        def work():
            yield {"progress": 1}
            return {"result": 42}

        assert (await client.request(PLAIN + n)).json() == {"progress": 1}
        assert "work is not sent" in caplog.text
