"""Transports, addresses, tokens and reconnection."""

import asyncio
import socket
import ssl
import sys
import time
from types import SimpleNamespace

import pytest
from support import KEYED, LOSSLESS, PLAIN, QUEUE, REPOSITORY, in_loop, until

import trunkline
from trunkline import Gap, TrunklineError
from trunkline._connection import Connection
from trunkline._session import Session
from trunkline._wire import Frame, Route, Type

TLS = REPOSITORY / "test/fixtures/tls"


@pytest.fixture
def refusing_address():
    """An address whose port is reserved but does not listen."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"tcp://127.0.0.1:{reserved.getsockname()[1]}"


@in_loop
async def test_every_transport_carries_large_messages_both_ways(start_dispatcher, tmp_path_factory):
    secure = {"address": "wss://127.0.0.1:0", "certificateFile": str(TLS / "one.pem"), "keyFile": str(TLS / "one.key")}
    ipc = f"ipc://{tmp_path_factory.mktemp('ipc')}/s"
    dispatcher = start_dispatcher(listen=["tcp://127.0.0.1:0", ipc, "ws://127.0.0.1:0", secure])
    addresses = {each.partition(":")[0]: each.removesuffix("/trunkline") for each in dispatcher.addresses}
    assert addresses.keys() == {"tcp", "ipc", "ws", "wss"}
    body = bytes(range(256)) * 20_000
    for code, address in enumerate(addresses.values(), LOSSLESS):
        context = ssl.create_default_context(cafile=TLS / "one.pem") if address.startswith("wss") else None
        async with trunkline.connect(address, ssl=context) as client:
            client.provide(code)(lambda: iter([body, b"", body]))
            assert [each.body == body async for each in client.subscribe(code)] == [True, False, True]
    with pytest.raises(TrunklineError, match="HANDSHAKE_REFUSED: the certificate is not trusted"):
        await trunkline.connect(addresses["wss"])


@pytest.mark.parametrize("scheme", ["tcp", "ws"])
@in_loop
async def test_a_subscription_and_its_provider_continue_after_a_restart(start_dispatcher, scheme):
    dispatcher = start_dispatcher(listen=[f"{scheme}://127.0.0.1:0"])
    starts = []
    async with trunkline.connect(dispatcher.address) as client:

        @client.provide(PLAIN)
        async def feed():
            starts.append(None)
            yield len(starts)
            await asyncio.Event().wait()

        subscription = client.subscribe(PLAIN)
        assert (await subscription.receive()).json() == 1
        dispatcher.restart()
        events = []
        async for event in subscription.events():
            if isinstance(event, trunkline.Message):
                break
            events.append(event)
        assert (event.json(), events[0].state, events.count(Gap(reason="history lost"))) == (2, "disconnected", 1)


@in_loop
async def test_an_unreachable_address_is_skipped(address, refusing_address):
    async with trunkline.connect([refusing_address, address.upper() + "\r\n"]) as client:
        assert client.address == address


@in_loop
async def test_a_handshake_may_take_longer_than_the_first_attempt(address, refusing_address, monkeypatch):
    dial = Connection._dial

    async def dial_slowly(*args):
        await asyncio.sleep(0.3)
        return await dial(*args)

    monkeypatch.setattr(Connection, "_dial", dial_slowly)
    async with trunkline.connect([refusing_address, address], attempt_timeout=0.2, timeout=30) as client:
        assert client.address == address


@in_loop
async def test_the_time_for_a_new_token_does_not_pass_offline(start_dispatcher, monkeypatch):
    valid = "a-token-that-is-long-enough-for-the-dispatcher"
    dispatcher, offline = start_dispatcher(tokens=[valid]), [0]
    monkeypatch.setattr("trunkline._connection.time", SimpleNamespace(monotonic=lambda: time.monotonic() + offline[0]))
    # Each token comes with the seconds that the client has spent offline so far.
    tokens = [(valid, 0), ("expired", 0), ("expired", 600), (valid, 600)]

    def token():
        value, offline[0] = tokens.pop(0) if len(tokens) > 1 else tokens[0]
        return value

    states = []
    async with trunkline.connect(dispatcher.address, token=token, on_state=lambda state, _: states.append(state)):
        dispatcher.restart()
        await until(lambda: len(states) == 3)
        assert states == ["connected", "disconnected", "connected"]


@in_loop
async def test_the_wait_for_a_dispatcher_is_explained(refusing_address, caplog):
    with pytest.raises(TimeoutError, match=f"no dispatcher at {refusing_address}"):
        await trunkline.connect(refusing_address, timeout=0.05)
    connecting = asyncio.ensure_future(trunkline.connect(refusing_address))
    await until(lambda: "(connection refused); still trying" in caplog.text)
    connecting.cancel()
    await asyncio.wait([connecting])
    assert [each for each in asyncio.all_tasks() if each.get_name().startswith("trunkline")] == []


@in_loop
async def test_a_dispatcher_that_requires_curve_is_reported():
    async def greet(reader, writer):
        writer.write((b"\xff" + bytes(8) + b"\x7f\x03\x01CURVE").ljust(64, b"\0"))
        await reader.readexactly(64)
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as server:
        with pytest.raises(TrunklineError, match=r"HANDSHAKE_REFUSED: .* use a wss:// address"):
            await trunkline.connect(f"tcp://127.0.0.1:{server.sockets[0].getsockname()[1]}")


@pytest.mark.parametrize(
    "address",
    [
        "",
        "127.0.0.1:7400",
        "http://a:1",
        "tcp://a",
        "tcp://*:1",
        "tcp://a:99999",
        "tcp://a:1/x",
        "ws://a/?token=x",
        [],
        7,
    ],
)
def test_an_invalid_address_is_rejected(address):
    with pytest.raises(TrunklineError, match="ADDRESS_INVALID"):
        trunkline.connect(address)


@pytest.mark.parametrize("missing", ["websockets", "websockets.asyncio"])
def test_a_missing_or_old_websockets_package_is_named(missing, monkeypatch):
    monkeypatch.setitem(sys.modules, missing, None)
    with pytest.raises(TrunklineError, match=r"install trunkline\[ws\]"):
        trunkline.connect("ws://127.0.0.1:1")


@in_loop
async def test_tokens_and_token_functions(start_dispatcher):
    token = "a-token-that-is-long-enough-for-the-dispatcher"
    address = start_dispatcher(tokens=[token]).address
    with pytest.raises(TrunklineError, match="UNAUTHENTICATED"):
        await trunkline.connect(address, token="wrong")
    outcomes = [token, None, OSError("the identity provider is down")]

    def flaky():
        if isinstance(outcome := outcomes.pop(), Exception):
            raise outcome
        return outcome

    async def fetch():
        return token

    for given in (token, flaky, fetch):
        async with trunkline.connect(address, token=given) as client:
            assert client.address == address


@in_loop
async def test_a_kicked_client_raises_in_its_loops(address, n):
    async with trunkline.connect(address) as operator, trunkline.connect(address) as client:
        subscription = client.subscribe(PLAIN + n)
        me = (await client.request(0, {"show": "me"})).json()
        await operator.request(0, {"do": "kick", "session": me["session"]})
        for call in (subscription.receive, client.serve_forever, lambda: client.request(PLAIN + n)):
            with pytest.raises(TrunklineError, match="KICKED"):
                await call()


@pytest.mark.parametrize("addresses", [["tcp://127.0.0.1:1"], ["wss://127.0.0.1:1", "ws://127.0.0.1:1"]])
def test_ssl_requires_that_every_address_is_encrypted(addresses):
    with pytest.raises(TrunklineError, match=f"OPTION_INVALID: ssl cannot encrypt {addresses[-1]}"):
        trunkline.connect(addresses, ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


@in_loop
async def test_an_option_that_cannot_take_effect_is_an_error(address, n):
    def generator():
        yield

    async with trunkline.connect(address) as client:
        for call in (
            lambda: trunkline.connect("wss://127.0.0.1:1", ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)),
            lambda: trunkline.connect(address, token=generator),
            lambda: trunkline.connect(address, on_state=generator),
            lambda: client.consumer(QUEUE + n, group=None, on_gap=generator),
            lambda: client.table(KEYED + n, decode=until),
            lambda: client.provide(PLAIN + n, raw=True)(generator),
            lambda: client.provide(PLAIN + n)(lambda symbol, /: symbol),
        ):
            with pytest.raises(TrunklineError, match="OPTION_INVALID"):
                call()


@in_loop
async def test_a_harmless_option_without_effect_causes_one_warning(address, n, caplog):
    for _ in range(2):
        async with trunkline.connect(address, shuffle="1") as client:
            client.subscribe(PLAIN + n, return_handler="broadcast", group="g")
            client.subscribe(PLAIN + n, return_handler="group", group="g", rate=1)
    assert [each.split()[0] for each in caplog.messages] == ["shuffle", "group", "rate"]


@in_loop
async def test_listeners_receive_the_events_of_the_connection_in_order(start_dispatcher, monkeypatch):
    monkeypatch.setattr("trunkline._connection.WARN_AFTER", 0.01)
    dispatcher, states, waits = start_dispatcher(), [], {}

    async def on_state(state, reason):
        await asyncio.sleep(0)
        states.append((state, reason and reason.code))

    async with trunkline.connect(dispatcher.address, on_state=on_state, on_waiting=waits.__setitem__) as client:
        client.subscribe(PLAIN)
        await until(lambda: PLAIN in waits)
        waits.clear()
        dispatcher.kill()
        await until(lambda: 0 in waits)
        assert (client.state, waits[0].startswith("no dispatcher at")) == ("disconnected", True)
        dispatcher.start()
        await until(lambda: client.state == "connected")
    assert states == [("connected", None), ("disconnected", "SESSION_LOST"), ("connected", None), ("closed", None)]


@in_loop
async def test_a_client_leaves_a_node_that_is_cut_off_only_for_one_that_is_not(
    address, refusing_address, start_dispatcher, monkeypatch
):
    other = start_dispatcher().address
    async with await trunkline.connect([address, refusing_address, other]) as client:
        connection = client._connection
        session = connection._current[1]
        attempt = session._host
        attempt.on_message(Frame(Type.AGAIN, Route(), b"", 0))
        await asyncio.wait(attempt.scouts.values())
        assert session.is_open

        supports, here = Session.supports, session.peer.instance
        monkeypatch.setattr(
            Session,
            "supports",
            lambda each, name: supports(each, name) or (name == "move" and each.peer.instance != here),
        )
        attempt.on_message(Frame(Type.AGAIN, Route(), b"", 0))
        await until(lambda: connection.address == other)


@in_loop
async def test_only_a_client_without_a_job_leaves_a_stopping_dispatcher(address, start_dispatcher):
    stopping = start_dispatcher(drain="10m")
    addresses = [stopping.address, address]
    async with await trunkline.connect(addresses) as worker, await trunkline.connect(addresses) as idle:
        await idle.publish(QUEUE, "job")
        async with worker.consumer(QUEUE, group="stopping") as jobs:
            job = await jobs.receive()
            stopping.process.terminate()
            await until(lambda: idle._connection.address == address)
            assert worker._connection.address == stopping.address
            await job.ack()
