"""Pushes. The conformance suite covers their order and lost answers."""

import asyncio
import hashlib

import pytest
from support import in_loop, until

import trunkline
from trunkline import PushResult, TrunklineError, _pushing

INBOX, QUEUE = 1, 2
PUSHED = {"push": True, "params": {"additionalProperties": {"type": "string"}}}
SERVICES = [{"code": INBOX, **PUSHED}, {"code": QUEUE, "kind": "queue", "storage": "memory"}]


@pytest.fixture
def dispatcher(start_dispatcher):
    return start_dispatcher(services=SERVICES)


def start(client, body, **options):
    return asyncio.ensure_future(trunkline.push(client, INBOX, body, **options))


def withhold_answers(client):
    """Returns the list that receives the client's PUSHED messages from now on."""
    frames = []
    client._router.pusher.on_pushed = frames.append
    return frames


def test_a_blocking_push_encodes_bodies_like_publish(dispatcher):
    with trunkline.sync.connect(dispatcher.address) as client, client.subscribe(INBOX, {"user": "ada"}) as inbox:
        inbox.accepted()
        assert trunkline.sync.push(client, INBOX, "other") == PushResult(1, subscribed=False)
        events = [({"n": 1}, {}), ("text", {"content_type": "text/x"}), (b"A", {}), (None, {}), ("1.0", {"json": True})]
        for sequence, (body, options) in enumerate(events, 1):
            result = trunkline.sync.push(client, INBOX, body, params={"user": "ada"}, timeout=None, **options)
            assert result == PushResult(sequence, subscribed=True)
        messages = [inbox.receive() for _ in events]
    assert [each.text() for each in messages] == ['{"n":1}', "text", "A", "", "1.0"]
    assert [each.is_json for each in messages] == [True, False, False, False, True]
    assert messages[1].content_type == "text/x"
    with pytest.raises(TrunklineError, match="CLOSED"):
        trunkline.sync.push(client, INBOX, 1)


@in_loop
async def test_errors_name_the_cause(dispatcher):
    async with trunkline.connect(dispatcher.address) as client:
        for call, expected in [
            (trunkline.push(client, QUEUE, 1), r"OPTION_INVALID.*use publish\(\)"),
            (client.publish(INBOX, 1), r"UNKNOWN_SERVICE.*use push\(\)"),
            (trunkline.push(client, INBOX, "{", json=True), "BODY_INVALID"),
            (trunkline.push(client, INBOX, trunkline.Publication(1)), "BODY_INVALID.*queues"),
            (trunkline.push(client, INBOX, 1, params=float("nan")), "PARAMS_INVALID"),
            (trunkline.push(client, INBOX, 1, key=1), "META_INVALID"),
            (trunkline.push(client, INBOX, 1, timeout=-1), "OPTION_INVALID"),
            (trunkline.push(client, INBOX, bytes(client._router.requests.session.peer.max_message)), "TOO_LARGE"),
            (trunkline.push(object(), INBOX, 1), "trunkline.sync.push"),
        ]:
            with pytest.raises(TrunklineError, match=expected):
                await call
        with pytest.raises(TypeError, match="ttl"):
            await trunkline.push(client, INBOX, 1, ttl=1)
        with pytest.raises(TrunklineError, match=r"use trunkline\.push"):
            trunkline.sync.push(client, INBOX, 1)
        assert (await trunkline.push(client, INBOX, 1)).sequence == 1


def test_a_push_to_a_per_user_service_reaches_only_its_user(start_dispatcher):
    roles = {"backend": {"provide": [INBOX]}, "user": {"subscribe": [INBOX]}}
    tokens = [
        {"name": name, "role": role, "sha256": hashlib.sha256(f"token-of-{name}".encode()).hexdigest()}
        for name, role in [("shop", "backend"), ("ada", "user"), ("bob", "user")]
    ]
    services = [{"code": INBOX, **PUSHED, "perUser": True}]
    address = start_dispatcher(services=services, access={"roles": roles, "tokens": tokens}).address
    with (
        trunkline.sync.connect(address, token="token-of-shop") as shop,
        trunkline.sync.connect(address, token="token-of-bob") as bob,
    ):
        with pytest.raises(TrunklineError, match="PARAMS_INVALID"):
            trunkline.sync.push(shop, INBOX, "for nobody")
        with pytest.raises(TrunklineError, match="FORBIDDEN"):
            trunkline.sync.push(bob, INBOX, "forged", params={"user": "token:bob"})
        for name in ("ada", "bob"):
            trunkline.sync.push(shop, INBOX, f"for {name}", params={"user": f"token:{name}"})
        assert bob.subscribe(INBOX).receive().text() == "for bob"


@in_loop
async def test_a_push_waits_for_a_connection_within_its_timeout(dispatcher):
    async with trunkline.connect(dispatcher.address) as client:
        dispatcher.kill()
        await until(lambda: client.state == "disconnected")
        cancelled, waiting = start(client, "cancelled"), start(client, "waiting", timeout=None)
        with pytest.raises(trunkline.TrunklineTimeoutError, match="was not sent"):
            await trunkline.push(client, INBOX, "late", timeout=0.01)
        cancelled.cancel()
        await asyncio.to_thread(dispatcher.start)
        assert (await waiting).sequence == 1
        assert (await trunkline.push(client, INBOX, "next")).sequence == 2


@pytest.mark.parametrize("end", ["stop", "close"])
@in_loop
async def test_a_sent_push_without_an_answer_may_have_been_delivered(dispatcher, end):
    client = await trunkline.connect(dispatcher.address)
    withhold_answers(client)
    pending = start(client, 1, timeout=None)
    with pytest.raises(trunkline.TrunklineTimeoutError, match="may have been delivered"):
        await trunkline.push(client, INBOX, 2, timeout=0.01)
    await getattr(client, end)()
    with pytest.raises(TrunklineError, match=r"DISCONNECTED.*may have been delivered"):
        await pending


@pytest.mark.parametrize(("size", "sent", "total"), [(0, 4096, 5000), (512 * 1024, 9, 128)])
@in_loop
async def test_the_pushes_in_progress_are_limited(dispatcher, monkeypatch, size, sent, total):
    assert _pushing.MAX_UNCONFIRMED == 65_536
    monkeypatch.setattr(_pushing, "MAX_UNCONFIRMED", 5000)
    async with trunkline.connect(dispatcher.address) as client:
        answers = withhold_answers(client)
        tasks = [start(client, bytes(size), timeout=None) for _ in range(total)]
        await until(lambda: len(answers) >= sent)
        with pytest.raises(TrunklineError, match="LIMIT_EXCEEDED"):
            await trunkline.push(client, INBOX, 1)
    errors = await asyncio.gather(*tasks, return_exceptions=True)
    assert ["not sent" in each.message for each in errors] == [False] * sent + [True] * (total - sent)


@pytest.mark.parametrize("is_per_user", [True, False])
def test_a_push_that_names_its_user_needs_a_per_user_service(start_dispatcher, is_per_user):
    roles = {"all": {"provide": [INBOX], "subscribe": [INBOX]}}
    token = "token-of-ada"
    tokens = [{"name": "ada", "role": "all", "sha256": hashlib.sha256(token.encode()).hexdigest()}]
    access = {"roles": roles, "tokens": tokens}
    service = {
        "code": INBOX,
        "push": True,
        "perUser": is_per_user,
        "params": {"properties": {"room": {"type": "integer"}}},
    }
    dispatcher = start_dispatcher(services=[service], access=access)
    with trunkline.sync.connect(dispatcher.address, token=token) as client:
        with pytest.raises(TrunklineError, match="user must be"):
            trunkline.sync.push(client, INBOX, "hi", user="")
        if not is_per_user:
            with pytest.raises(TrunklineError, match="per user"):
                trunkline.sync.push(client, INBOX, "hi", user="token:ada")
            return
        trunkline.sync.push(client, INBOX, "hi", params={"room": 1}, user="token:ada")
        with client.subscribe(INBOX, {"room": 1}) as inbox:
            assert inbox.receive().text() == "hi"


@in_loop
async def test_a_lost_value_is_stale_through_restarts_and_only_for_its_holder(start_dispatcher):
    dispatcher = await asyncio.to_thread(start_dispatcher, services=[{"code": INBOX, **PUSHED, "keep": "last"}])
    async with trunkline.connect(dispatcher.address) as client:
        holder, other = (client.subscribe(INBOX, params={"door": door}) for door in "ab")
        await trunkline.push(client, INBOX, "closed", params={"door": "a"})
        await holder.receive()
        positions = [each._stream.position for each in (holder, other)]
        for _ in range(2):
            await until(lambda: all(each.epoch for each in positions))
            old = {each.epoch for each in positions}
            dispatcher.kill()
            await asyncio.to_thread(dispatcher.start)
            await until(lambda old=old: old.isdisjoint(each.epoch for each in positions))
            assert (holder.status.state, other.status.state) == ("stale", "live")
