"""Commands (PROTOCOL.md §43), against a real dispatcher, and against scripted sessions for the races."""

import asyncio
import contextlib
import itertools
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PATIENCE, PLAIN, forever, in_loop, until

import trunkline
from trunkline import TrunklineError, command, sync
from trunkline import _payloads as payloads
from trunkline._connection import Attempt
from trunkline._content import FINAL, Content
from trunkline._secret import Secret
from trunkline._thread_pool import PooledThread
from trunkline._version import VERSION
from trunkline._wire import NO_ROUTE, Frame, Route, Type, encode_message, split_batch

ORDERS, CALLS = 7000, 7001
UNKNOWN = ("OUTCOME_UNKNOWN", False)


async def failure(call):
    with pytest.raises(TrunklineError) as caught:
        await call
    return caught.value.code, caught.value.retryable


async def begin(call):
    task = asyncio.create_task(call)
    await asyncio.sleep(0)
    return task


# ---- Scripted sessions ----


def offline_client():
    client = trunkline.Client("tcp://127.0.0.1:7400", {})
    client._owner.adopt()
    return client


class Script:
    """Plays the dispatcher in one session of a client, without a socket."""

    def __init__(self, client):
        self.attempt = Attempt(client._router, client._connection._hello(), Secret(""))
        self.attempt.link = self
        self.nonce, self.frames = self.attempt.session.hello.nonce, []
        self.send(Type.WELCOME, payloads.Welcome(self.nonce, b"", "", 60_000, 1024, 1 << 20, [], VERSION))

    def write(self, batch):
        self.frames += [each for each in split_batch(batch, len(batch)) if isinstance(each, Frame)]

    def send(self, kind, payload=None, route=NO_ROUTE, flags=0):
        self.attempt.on_batch(encode_message(kind, route, Content(flags, b"", payload.encode() if payload else b"")))

    def received(self, kind):
        self.attempt.session.flush()
        return [each for each in self.frames if each.type == kind]

    def requests(self):
        requests = [payloads.Request.decode(each.body) for each in self.received(Type.REQUEST)]
        return [(each.request, each.origin) for each in requests]

    def refusals(self):
        frames = self.received(Type.REFUSED)
        return [(each.route.line, payloads.Refused.decode(each.body).code, each.route.sequence) for each in frames]

    def order(self, line, is_command=True):
        self.send(Type.REQUEST, payloads.Upstream(execution=str(line) * is_command), Route(ORDERS, line, 0, 1))

    def bye(self, unread_from=0):
        self.send(Type.BYE, payloads.Bye("SHUTTING_DOWN", retryable=True), Route(sequence=unread_from))


@in_loop
async def test_scripted_resends_keep_their_id_order_and_origin_unless_they_count_as_unsent():
    async with offline_client() as client:
        first = Script(client)
        calls = [await begin(command(client, ORDERS, execution="same")) for _ in range(3)]
        calls += [await begin(client.request(CALLS, execution=key)) for key in ("key", None)]
        first.send(Type.REFUSED, payloads.Refused(2, "SHUTTING_DOWN", retryable=True))
        assert first.requests() == [(each, b"") for each in range(1, 6)]
        first.bye(3)
        second = Script(client)
        assert second.requests() == [(1, first.nonce), (2, b""), (3, b""), (4, first.nonce), (5, first.nonce)]
        second.bye()
        Script(client).bye(1)
        assert Script(client).requests()[:3] == [(1, first.nonce), (2, second.nonce), (3, second.nonce)]
    assert [await failure(each) for each in calls] == [UNKNOWN] * 3 + [("CLOSED", False)] * 2


@in_loop
async def test_scripted_only_a_generated_key_is_marked():
    async with offline_client() as client:
        script = Script(client)
        calls = [await begin(command(client, ORDERS, execution=key)) for key in (None, "own")]
        requests = [payloads.Request.decode(each.body) for each in script.received(Type.REQUEST)]
        assert [each.generated_key for each in requests] == [True, False]
    assert [await failure(each) for each in calls] == [UNKNOWN] * 2


@in_loop
async def test_scripted_local_errors_become_unknown_only_after_sending():
    async with offline_client() as client:
        assert await failure(command(client, ORDERS, timeout=0)) == ("TIMEOUT", True)
        script = Script(client)
        assert await failure(command(client, 0)) == ("OPTION_INVALID", False)
        assert await failure(command(client, ORDERS, execution="")) == ("OPTION_INVALID", False)
        assert await failure(command(client, ORDERS, "x" * 2000)) == ("MESSAGE_TOO_LARGE", False)
        assert script.requests() == []
        assert await failure(command(client, ORDERS, timeout=0)) == UNKNOWN


@in_loop
async def test_scripted_endings_never_repeat_a_command():
    async with offline_client() as client:
        script = Script(client)
        lost, cancelled, answered = [await begin(command(client, ORDERS)) for _ in range(3)]
        for each in (1, 3):
            script.send(Type.ACCEPTED, payloads.Accepted(each, partial=True), Route(ORDERS, each))
        script.send(Type.RESPONSE, None, Route(ORDERS, 1, 1))
        script.send(Type.END, payloads.End("COMPLETED"), Route(ORDERS, 1))
        assert await failure(lost) == UNKNOWN
        cancelled.cancel()
        with pytest.raises(asyncio.CancelledError):
            await cancelled
        assert (len(script.requests()), len(script.received(Type.CANCEL))) == (3, 1)
        script.send(Type.RESPONSE, None, Route(ORDERS, 3, 1), FINAL)
    assert (await answered).final


@in_loop
async def test_scripted_refusals_tell_whether_a_handler_was_called(monkeypatch):
    runs = []

    async def hang():
        runs.append(trunkline.execution())
        await forever()

    async with offline_client() as client:
        script = Script(client)
        client.provide(ORDERS)(hang)
        script.order(1)
        await until(lambda: runs)
        script.order(2)
        client.withdraw(ORDERS)
        script.order(3)
        script.order(4, is_command=False)
        assert script.refusals() == [(line, "NOT_PROVIDED", mark) for line, mark in enumerate([0, 1, 1, 0], 1)]
        monkeypatch.setattr("trunkline._providing.MAX_THREADS", 0)
        client.provide(ORDERS)(lambda: runs.append("again"))
        script.order(1)
        script.order(5)
        await until(lambda: script.refusals()[4:])
        assert (script.refusals()[4:], runs) == ([(5, "NOT_PROVIDED", 1)], ["1"])


@in_loop
async def test_scripted_commands_do_not_wait_for_a_cleanup(monkeypatch):
    monkeypatch.setattr("trunkline._providing.CLEANUP_TIMEOUT", 2 * PATIENCE)
    runs, release = [], threading.Event()
    async with offline_client() as client:
        script = Script(client)
        client.provide(ORDERS)(lambda: runs.append(trunkline.execution()) or release.wait())
        script.order(1)
        await until(lambda: runs)
        script.send(Type.CANCEL, None, Route(ORDERS, 1, 0, 1))
        script.order(2)
        await until(lambda: runs == ["1", "2"])
        release.set()


@pytest.mark.parametrize("is_generator", [False, True])
@in_loop
async def test_scripted_commands_start_in_order_although_a_thread_is_late(monkeypatch, request, is_generator):
    runs, numbers, last, run = [], itertools.count(1), threading.Event(), PooledThread._run

    def late(worker):
        if (number := next(numbers)) == 1:
            last.wait()
        elif number == 20:
            last.set()
        run(worker)

    def plain():
        runs.append(int(trunkline.execution()))

    def generator():
        yield plain()

    # This excludes the documented thread switch before a handler's first statement.
    interval = sys.getswitchinterval()
    request.addfinalizer(lambda: sys.setswitchinterval(interval))
    sys.setswitchinterval(PATIENCE)
    monkeypatch.setattr(PooledThread, "_run", late)
    async with offline_client() as client:
        script = Script(client)
        client.provide(ORDERS)(generator if is_generator else plain)
        for line in range(1, 21):
            script.order(line)
        await until(lambda: len(runs) == 20)
        assert runs == sorted(runs)


# ---- A real dispatcher ----


@pytest.fixture
def shop(start_dispatcher):
    orders = {"code": ORDERS, "serves": "commands", "deadline": "1m", "maxWait": "30s"}
    return start_dispatcher(services=[orders, {"code": CALLS, "serves": "calls", "deadline": "1m"}, {"code": PLAIN}])


@contextlib.asynccontextmanager
async def through_proxy(address, cuts):
    """Yields a client whose link breaks in place of each chunk for which `cuts` returns true."""
    links = []

    async def pipe(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while (chunk := await reader.read(65536)) and not cuts(chunk):
                writer.write(chunk)

    async def serve(reader, writer):
        links.append(asyncio.current_task())
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", address.rpartition(":")[2])
        await asyncio.gather(pipe(reader, far_writer), pipe(far_reader, writer))

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        async with trunkline.connect(f"tcp://127.0.0.1:{server.sockets[0].getsockname()[1]}") as client:
            yield client
        await asyncio.gather(*links)


@in_loop
async def test_every_style_of_handler_reads_the_key_of_a_command_only(shop):
    def plain(**params):
        return [trunkline.execution(), params]

    async def asynchronous(**params):
        return await asyncio.to_thread(plain, **params)

    def generator(**params):
        yield "progress"
        yield plain(**params)

    async def async_generator(**params):
        yield plain(**params)

    async with trunkline.connect(shop.address) as client:
        for handler in (plain, asynchronous, generator, async_generator):
            client.provide(range(ORDERS, CALLS + 1))(handler)
            key = handler.__name__
            assert (await command(client, ORDERS, {"execution": 1}, execution=key)).json() == [key, {"execution": 1}]
            assert (await client.request(CALLS, execution=key)).json() == [None, {}]
            client.withdraw(range(ORDERS, CALLS + 1))
    assert trunkline.execution() is None


@in_loop
async def test_only_equal_keys_share_an_outcome(shop):
    runs = itertools.count()

    async def count():
        return next(runs)

    async with trunkline.connect(shop.address) as client:
        client.provide(ORDERS)(count)
        answers = await asyncio.gather(*(command(client, ORDERS, execution=key) for key in (None, None, "a", "a")))
        assert [each.json() for each in [*answers, await command(client, ORDERS, execution="a")]] == [0, 1, 2, 2, 2]
        assert await failure(command(client, ORDERS, {"x": 1}, execution="a")) == ("REQUEST_INVALID", False)
        assert await failure(command(client, ORDERS, {"x": 1})) == ("PARAMS_INVALID", False)
        assert (
            await failure(command(client, PLAIN)) == await failure(client.request(ORDERS)) == ("OPTION_INVALID", False)
        )


@in_loop
async def test_no_error_is_retryable_after_the_start(shop):
    async def fail(code):
        if code is None:
            return "x" * 5000
        raise TrunklineError(code, retryable=True)

    async with trunkline.connect(shop.address, max_message=2048) as client:
        client.provide(ORDERS)(fail)
        for code in ("TIMEOUT", "SHUTTING_DOWN"):
            assert await failure(command(client, ORDERS, {"code": code})) == (code, False)
        for code in ("NOT_PROVIDED", None):
            assert await failure(command(client, ORDERS, {"code": code}, timeout=None)) == UNKNOWN


@pytest.mark.parametrize("lost", [b"question", b"result"])
@pytest.mark.parametrize(("code", "key"), [(ORDERS, "key"), (CALLS, "key"), (CALLS, None)])
@in_loop
async def test_a_command_or_call_runs_once_although_its_link_breaks(shop, code, key, lost):
    runs, seen = [], itertools.count()
    async with (
        trunkline.connect(shop.address) as provider,
        through_proxy(shop.address, lambda chunk: lost in chunk and next(seen) < 2) as client,
    ):

        @provider.provide(code)
        async def serve(question):
            runs.append(question)
            yield "progress"
            # The round trip lets the caller be accepted before the cut.
            await client.request(PLAIN)
            yield "result"

        provider.provide(PLAIN)(lambda: 1)
        send = command if code == ORDERS else trunkline.Client.request
        assert (await send(client, code, {"question": 1}, execution=key)).text() == "result"
        assert (runs, next(seen)) == ([1], 3)


@in_loop
async def test_commands_run_once_and_in_order_through_random_cuts(shop, monkeypatch):
    monkeypatch.setattr("trunkline._connection.STABLE_AFTER", 0)
    runs, numbers, chance = [], iter(range(2000)), random.Random(1)

    async def place(number):
        runs.append(number)
        return number

    async def send():
        for number in numbers:
            assert (await command(client, ORDERS, {"number": number})).json() == number

    async with (
        trunkline.connect(shop.address) as provider,
        through_proxy(shop.address, lambda chunk: len(chunk) > 500 and chance.random() < 0.2) as client,
    ):
        provider.provide(ORDERS)(place)
        await asyncio.gather(*(send() for _ in range(50)))
    assert runs == list(range(2000))


@pytest.mark.parametrize("event", ["withdraw", "close", "crash"])
@in_loop
async def test_an_interrupted_command_is_unknown_and_not_repeated(shop, event):
    runs = []

    async def place():
        runs.append(trunkline.execution())
        if len(runs) == 1:
            await forever()

    async with trunkline.connect(shop.address) as provider, trunkline.connect(shop.address) as client:
        provider.provide(ORDERS)(place)
        first = await begin(command(client, ORDERS, execution="first", timeout=None))
        await until(lambda: runs)
        client.provide(ORDERS)(place)
        if event == "withdraw":
            provider.withdraw(ORDERS)
        else:
            await (provider.close() if event == "close" else asyncio.to_thread(shop.restart))
        assert await failure(first) == UNKNOWN
        await command(client, ORDERS, execution="second")
        assert runs == ["first", "second"]


@in_loop
async def test_a_graceful_restart_loses_no_command(shop):
    runs, numbers, done = [], itertools.count(), asyncio.Event()

    async def place(number):
        runs.append(number)

    async def send():
        while not done.is_set():
            await command(client, ORDERS, {"number": next(numbers)})

    async with trunkline.connect(shop.address) as provider, trunkline.connect(shop.address) as client:
        provider.provide(ORDERS)(place)
        senders = asyncio.gather(*(send() for _ in range(10)))
        await until(lambda: len(runs) > 100)
        shop.process.terminate()
        await asyncio.to_thread(shop.process.wait)
        await asyncio.to_thread(shop.restart)
        done.set()
        await senders
    assert sorted(runs) == list(range(next(numbers)))


@pytest.mark.parametrize("stops_loop", [False, True])
def test_a_blocking_command_is_unknown_if_its_client_closes(shop, stops_loop):
    started = threading.Event()
    with sync.connect(shop.address) as provider, sync.connect(shop.address) as client, ThreadPoolExecutor() as pool:
        provider.provide(ORDERS)(lambda hangs: hangs and (started.set() or trunkline.cancellation().wait()))
        assert sync.command(client, ORDERS, {"hangs": False}).json() is False
        call = pool.submit(sync.command, client, ORDERS, {"hangs": True})
        assert started.wait(PATIENCE)
        (client._loop.stop if stops_loop else client.close)()
        assert call.exception().code == "OUTCOME_UNKNOWN"
        with pytest.raises(TrunklineError, match=r"^CLOSED"):
            sync.command(client, ORDERS)
        with pytest.raises(TrunklineError, match=r"use trunkline\.sync\.command"):
            asyncio.run(command(client, ORDERS))


@in_loop
async def test_scripted_handler_passes_on_the_message_of_a_nested_not_provided():
    async def fail():
        raise TrunklineError("NOT_PROVIDED", "no provider for service 9", retryable=True)

    async with offline_client() as client:
        script = Script(client)
        client.provide(ORDERS)(fail)
        script.order(1)
        await until(script.refusals)
        assert script.refusals() == [(1, "NOT_PROVIDED", 0)]
        assert payloads.Refused.decode(script.received(Type.REFUSED)[0].body).message == "no provider for service 9"


@in_loop
async def test_scripted_refusal_of_a_param_names_its_field():
    async def place(item: str):
        return item

    async with offline_client() as client:
        script = Script(client)
        client.provide(ORDERS)(place)
        script.send(Type.REQUEST, payloads.Upstream(b'{"item":1}', execution="1"), Route(ORDERS, 1, 0, 1))
        await until(script.refusals)
        issues = payloads.Refused.decode(script.received(Type.REFUSED)[0].body).issues
        assert issues == '[{"path": ["item"], "message": "must be of type str"}]'
