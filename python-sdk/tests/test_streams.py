"""Subscribers and providers in the asyncio API."""

import asyncio
import functools
import itertools
import threading
from typing import Literal

import pytest
from support import KEYED, LOSSLESS, PLAIN, forever, in_loop, until

import trunkline
from trunkline import After, Gap, Live, Message, Response, SnapshotEnd, Stale, Status, TrunklineError


@in_loop
async def test_events_keep_their_order_with_messages(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def feed():
            yield Response({"price": 1.5}, key="ACME", tag="bid", attrs={"lot": 2**63, "raw": b"\xff"})
            yield Stale("the exchange is down")
            yield Gap()
            yield Live()
            yield "two"

        async with client.subscribe(PLAIN + n, start="live") as subscription:
            events = [each async for each in subscription.events() if not isinstance(each, SnapshotEnd)]
    _, first, stale, gap, live, second, end = (each for each in events if getattr(each, "state", "") != "waiting")
    assert (first.json(), first.key, first.tag, first.is_json) == ({"price": 1.5}, "ACME", "bid", True)
    assert first.attrs == {"lot": 2**63, "raw": b"\xff"}
    assert (stale, live.state, gap.reason) == (Status("stale", "the exchange is down"), "live", "source")
    assert (second.text(), second.is_json) == ("two", False)
    assert end == Status("ended", "the stream has completed")


@in_loop
async def test_a_gap_is_logged_if_only_messages_are_read(address, n, caplog):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def feed():
            yield 1
            yield Gap()
            yield 2

        assert [each.json() async for each in client.subscribe(PLAIN + n)] == [1, 2]
    assert "lost some messages (source)" in caplog.text


@in_loop
async def test_a_late_subscriber_gets_the_snapshot_and_can_resume_from_it(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(KEYED + n)
        async def feed():
            for number, key in enumerate("aba"):
                yield Response(number, key=key)
            yield SnapshotEnd()
            await forever()

        first = client.subscribe(KEYED + n)
        while (await first.receive()).json() != 2:
            pass
        events = client.subscribe(KEYED + n).events()
        _, b, a, end = [await anext(events) for _ in range(4)]
        assert [(each.key, each.snapshot) for each in (b, a)] == [("b", True), ("a", True)]
        assert end == SnapshotEnd(2, 3)
        resumed = client.subscribe(KEYED + n, start=After(b.sequence, first.epoch))
        assert (await resumed.receive()).sequence == a.sequence


@in_loop
async def test_cancelled_waits_lose_no_message(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(LOSSLESS + n)
        async def feed():
            for number in range(300):
                yield number
                await asyncio.sleep(0)

        received, subscription = [], client.subscribe(LOSSLESS + n)
        for turns in itertools.cycle(range(5)):
            waiting = asyncio.ensure_future(anext(subscription, None))
            for _ in range(turns):
                await asyncio.sleep(0)
            if not waiting.cancel():
                if waiting.result() is None:
                    break
                received.append(waiting.result().json())
    assert received == list(range(300))


@in_loop
async def test_a_generator_that_never_waits_is_closed_when_the_subscriber_leaves(address, n):
    closed = asyncio.Event()
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def feed():
            try:
                while True:
                    yield Live()
            finally:
                closed.set()

        async with client.subscribe(PLAIN + n) as subscription:
            await subscription.accepted()
        await closed.wait()


@in_loop
async def test_unread_subscriptions_throttle_their_provider_but_not_requests(address, n):
    count, body = 3000, bytes(10_000)
    async with trunkline.connect(address) as provider, trunkline.connect(address, receive_window=65_536) as client:
        client.provide(PLAIN + n)(lambda: "answer")

        @provider.provide(LOSSLESS + n)
        async def feed():
            await both_accepted.wait()
            for _ in range(count):
                yield body

        both_accepted = asyncio.Event()
        twins = [client.subscribe(LOSSLESS + n) for _ in range(2)]
        for each in twins:
            await each.accepted()
        both_accepted.set()
        await until(lambda: all(each._stream.backlog.is_throttled for each in twins))
        for _ in range(20):
            assert (await client.request(PLAIN + n)).text() == "answer"
        assert all(each._stream.backlog.size < 1_000_000 for each in twins)

        async def sequences(subscription):
            return [each.sequence async for each in subscription]

        assert await asyncio.gather(*map(sequences, twins)) == [list(range(1, count + 1))] * 2


@in_loop
async def test_many_small_backlogs_do_not_use_up_the_window(address, n):
    async with trunkline.connect(address, receive_window=65_536) as client:

        @client.provide(PLAIN + n)
        async def feed(number):
            yield bytes(2000)
            if number >= 0:
                await forever()

        unread = [client.subscribe(PLAIN + n, {"number": number}) for number in range(200)]
        await until(lambda: all(each._stream.backlog.size > 0 for each in unread))
        assert len((await client.request(PLAIN + n, {"number": -1})).body) == 2000


@in_loop
async def test_unread_events_are_merged(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(LOSSLESS + n)
        async def feed():
            yield Gap()
            for number in range(3000):
                yield Stale(str(number))

        subscription = client.subscribe(LOSSLESS + n)
        await until(lambda: subscription.status.state == "ended")
        events = [each async for each in subscription.events()]
    assert len(events) <= 1026
    assert any(isinstance(each, Gap) for each in events)
    assert events[-2:] == [Status("stale", "2999"), Status("ended", "the stream has completed")]


@in_loop
async def test_params_must_fit_the_signature(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def quote(symbol: str, limit: float | None = None, side: Literal["buy", "sell"] = "buy"):
            return [symbol, limit, side]

        assert (await client.request(PLAIN + n, {"symbol": "A", "limit": 2.0})).json() == ["A", 2, "buy"]
        wrong = [{"symbol": 5}, {"symbol": "A", "x": 1}, {"symbol": "A", "limit": True}, {"symbol": "A", "side": "x"}]
        for params in (None, [1], b"\xff", *wrong):
            with pytest.raises(TrunklineError, match="PARAMS_INVALID"):
                await client.request(PLAIN + n, params)


@in_loop
async def test_a_raw_handler_serves_a_range_of_codes(address):
    async with trunkline.connect(address) as client:
        client.provide(range(1900, 1910), raw=True)(lambda request: [request.code, request.params])
        assert (await client.request(1909, [1, 2])).json() == [1909, [1, 2]]
        for taken in (range(1900, 1910), range(1905, 1915), range(1895, 1901)):
            with pytest.raises(TrunklineError, match="HANDLER_EXISTS"):
                client.provide(taken)(forever)
        client.provide(1905)(lambda: "single")
        client.provide(range(1904, 1907))(lambda: "inner")
        answers = [(await client.request(code)).text() for code in (1903, 1904, 1905)]
        assert answers == ["[1903,null]", "inner", "single"]
        client.withdraw(1905)
        assert (await client.request(1905)).text() == "inner"
        client.withdraw(range(1904, 1907))
        assert (await client.request(1905)).json() == [1905, None]


@in_loop
async def test_every_kind_of_callable_can_be_a_handler(address):
    async def answer(value):
        return value

    class Callable:
        async def __call__(self):
            yield "object"

    def numbers():
        yield from ("first", threading.current_thread().name)

    handlers = [functools.partial(answer, "partial"), lambda: answer("lambda"), Callable(), numbers, lambda: None]
    async with trunkline.connect(address) as client:
        for code, handler in enumerate(handlers, 1920):
            client.provide(code)(handler)
        answers = [(await client.request(1920 + index)).text() for index in range(len(handlers))]
    assert answers == ["partial", "lambda", "object", "trunkline-handler", ""]


@in_loop
async def test_subscribers_see_a_trunkline_error_but_no_other_exception(address, n, caplog):
    errors = {
        "own": TrunklineError("FORBIDDEN", "not for you", retryable=True),
        "bug": KeyError("a secret"),
        "exit": SystemExit(1),
        "stop": StopIteration(),
    }

    def fail(kind):
        if kind == "body":
            return object()
        raise errors[kind]

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(fail)
        own, *others, body = await asyncio.gather(
            *(client.request(PLAIN + n, {"kind": kind}) for kind in (*errors, "body")), return_exceptions=True
        )
    assert (own.code, own.message, own.retryable) == ("FORBIDDEN", "not for you", True)
    assert [each.code for each in (*others, body)] == ["HANDLER_FAILED"] * 3 + ["BODY_INVALID"]
    assert "a secret" in caplog.text
    assert "a secret" not in str(others[0])
    assert body.message == "the body cannot be encoded or decoded"
    assert "the body cannot be encoded: " in caplog.text


@in_loop
async def test_blocking_handlers_run_at_the_same_time(address, n):
    barrier = threading.Barrier(40)

    def meet(number):
        barrier.wait()
        yield number

    async with trunkline.connect(address) as client:
        client.provide(PLAIN + n)(meet)
        answers = await asyncio.gather(*(client.request(PLAIN + n, {"number": each}) for each in range(40)))
    assert [each.json() for each in answers] == list(range(40))


@in_loop
async def test_timeouts_are_also_builtin_timeout_errors(address, n):
    async with trunkline.connect(address) as client, client.subscribe(PLAIN + n) as subscription:
        for call in (subscription.receive, subscription.accepted, functools.partial(client.request, PLAIN + n)):
            with pytest.raises(TimeoutError) as raised:
                await call(timeout=0.01)
            assert raised.value.code == "TIMEOUT"


@in_loop
async def test_invalid_arguments_name_the_cause(address, n):
    async with trunkline.connect(address) as client:
        with pytest.raises(TypeError, match="'filtre'"):
            client.subscribe(PLAIN + n, filtre="true")
        for code, options in (
            ("1001", {}),
            (True, {}),
            (1, {"start": "now"}),
            (1, {"overflow": "x"}),
            (1, {"rate": 0}),
        ):
            with pytest.raises(TrunklineError, match="OPTION_INVALID"):
                client.subscribe(code, **options)
        with pytest.raises(TrunklineError, match="FILTER_INVALID") as raised:
            await client.subscribe(PLAIN + n, filter="key ==").receive()
        assert raised.value.position is not None


@in_loop
async def test_closing_ends_loops_and_waits_for_cleanup(address, n):
    steps = []
    client = await trunkline.connect(address)

    @client.provide(PLAIN + n)
    async def feed():
        try:
            yield 1
            await forever()
        finally:
            await asyncio.sleep(0.05)
            steps.append("cleaned up")

    subscription = client.subscribe(PLAIN + n)
    assert isinstance(await subscription.receive(), Message)
    reading = asyncio.ensure_future(anext(subscription, "ended"))
    request = asyncio.ensure_future(client.request(PLAIN + n))
    await asyncio.sleep(0)
    await client.close()
    assert (steps, await reading) == (["cleaned up"], "ended")
    with pytest.raises(TrunklineError, match="CLOSED"):
        await request
    assert [each for each in asyncio.all_tasks() if each.get_name().startswith("trunkline")] == []


@in_loop
async def test_a_request_ignores_an_empty_tombstone_after_a_response(address, n):
    async with trunkline.connect(address) as client:

        @client.provide(PLAIN + n)
        async def answer():
            yield Response("result", key="a")
            yield Response(None, key="b", removed=True)

        assert (await client.request(PLAIN + n)).text() == "result"


@in_loop
async def test_a_cached_answer_resumes_after_a_position(start_dispatcher):
    service = {"code": 1, "cache": "1m", "deadline": "1h"}
    async with trunkline.connect(start_dispatcher(services=[service]).address) as client:

        @client.provide(1)
        async def answer():
            for text in "abcd":
                yield text

        async with client.subscribe(1) as first:
            positions = [After(message.sequence, first.epoch) async for message in first]
        async with client.subscribe(1, start=positions[1]) as resumed:
            events = [each async for each in resumed.events() if not isinstance(each, Status)]
    assert [each.text() if isinstance(each, Message) else each for each in events] == [SnapshotEnd(0, 2), "c", "d"]


@in_loop
async def test_an_answer_without_its_beginning_has_a_gap_before_its_error(start_dispatcher):
    service = {"code": 1, "keep": "last", "cache": "1m", "deadline": "1h", "limits": {"maxKept": 1024}}
    async with trunkline.connect(start_dispatcher(services=[service]).address) as client:
        has_joined = asyncio.Event()

        @client.provide(1)
        async def answer():
            yield "a" * 1000
            yield "b" * 1000
            await has_joined.wait()

        async with client.subscribe(1) as first:
            async for message in first:
                if message.text().startswith("b"):
                    late = client.subscribe(1, filter="true")
                    await late.accepted()
                    has_joined.set()
        events = []
        with pytest.raises(TrunklineError) as failure:
            async for each in late.events():
                events.append(each)
    assert failure.value.code == "SESSION_LOST"
    assert isinstance(events[-2], Gap)
    assert events[-1] == Status("ended", failure.value.message)


@in_loop
async def test_the_epoch_is_that_of_the_last_message_read(start_dispatcher):
    dispatcher = start_dispatcher()

    async def trades():
        yield 1
        await forever()

    async with trunkline.connect(dispatcher.address) as client:
        client.provide(PLAIN)(trades)
        async with client.subscribe(PLAIN) as subscription:
            await subscription.receive()
            old = subscription.epoch
            await asyncio.to_thread(dispatcher.restart)
            await until(lambda: subscription._stream.position.epoch != old)
            assert subscription.epoch == old
            await subscription.receive()
            assert subscription.epoch != old
