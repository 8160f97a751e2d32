"""A client has one user for its whole life (PROTOCOL.md §52), against a real dispatcher."""

import asyncio
import base64
import hashlib
import hmac
import json
import time

import pytest
from support import forever, in_loop, until

import trunkline
from trunkline import TrunklineError, command

TABLE, COMMAND, QUEUE = 1, 2, 3
SECRET = "a-test-secret-of-at-least-thirty-two-bytes"
LOST = TrunklineError("SESSION_LOST", retryable=True)


def jwt(lifetime=3600, **claims):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    parts = [{"alg": "HS256", "typ": "JWT"}, {**claims, "exp": int(time.time()) + lifetime}]
    text = b".".join(encode(json.dumps(each).encode()) for each in parts)
    return (text + b"." + encode(hmac.digest(SECRET.encode(), text, "sha256"))).decode()


def access(**names):
    tokens = [
        {"name": name, "role": "all", "sha256": hashlib.sha256(token.encode()).hexdigest()}
        for token, name in {"backend": "backend", **names}.items()
    ]
    roles = {"all": {"subscribe": "all", "provide": "all", "publish": "all"}}
    return {"roles": roles, "tokens": tokens, "jwt": {"secret": SECRET, "defaultRole": "all"}}


@pytest.fixture
def shop(start_dispatcher):
    services = [
        {"code": TABLE, "perUser": True, "keep": "lastPerKey"},
        {"code": COMMAND, "perUser": True, "serves": "commands", "deadline": "1m"},
        {"code": QUEUE, "kind": "queue", "storage": "memory"},
    ]
    return start_dispatcher(services=services, access=access(old="billing", new="billing"))


@pytest.mark.parametrize("cause", ["reconnect", "renewal"])
@in_loop
async def test_another_user_closes_the_client_and_empties_its_tables(shop, cause):
    token, runs = jwt(sub="ada"), []
    async with (
        trunkline.connect(shop.address, token="backend") as backend,
        trunkline.connect(shop.address, token=lambda: token) as client,
    ):

        @backend.provide_table(TABLE)
        async def orders(table):
            await table.replace({"owner": [trunkline.user()]})

        @backend.provide(COMMAND)
        async def place(user: str):
            runs.append(user)
            await forever()

        table, unread = client.table(TABLE), client.subscribe(TABLE)
        await table.ready()
        changes = table.changes()
        await anext(changes)
        sent = asyncio.create_task(command(client, COMMAND))
        await until(lambda: runs)
        token = jwt(sub="bob")
        session = client._router.requests.session
        if cause == "reconnect":
            session.close(LOST)
            unsent = await asyncio.gather(command(client, COMMAND), client.publish(QUEUE, 1), return_exceptions=True)
            assert all(isinstance(each, TrunklineError) for each in unsent)
            assert unsent[0].code == "UNAUTHENTICATED"
        else:
            session._host._renewal.on_expiry(trunkline._payloads.Expiry(remaining_ms=1))
        with pytest.raises(TrunklineError, match="OUTCOME_UNKNOWN"):
            await sent
        assert (client.state, table.status, table, runs) == ("closed", "ended", {}, ["ada"])
        assert await anext(changes) == {"owner"}
        with pytest.raises(TrunklineError, match="changed to jwt:bob"):
            await anext(aiter(unread))


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("old", "new", "connected"),
        (jwt(id=1, jti="a"), jwt(id=1, jti="b"), "connected"),
        (jwt(id=1), jwt(id=2), "closed"),
    ],
    ids=["rotated token", "refreshed JWT without a name", "other JWT without a name"],
)
@in_loop
async def test_a_new_token_need_not_be_a_new_user(shop, first, second, expected):
    token = first
    async with trunkline.connect(shop.address, token=lambda: token) as client:
        token = second
        client._router.requests.session.close(LOST)
        await until(lambda: client.state != "disconnected")
        assert client.state == expected


@pytest.mark.parametrize(("before", "expected"), [("shared", "connected"), ("named", "closed")])
@in_loop
async def test_an_unchanged_token_may_get_a_name_but_not_another(start_dispatcher, before, expected):
    dispatcher = start_dispatcher(**({"tokens": ["old"]} if before == "shared" else {"access": access(old="billing")}))
    states = []
    async with trunkline.connect(dispatcher.address, token="old", on_state=lambda state, _: states.append(state)):
        dispatcher.configuration |= {"tokens": [], "access": access(old="invoices")}
        dispatcher.restart()
        await until(lambda: len(states) == 3)
        assert states == ["connected", "disconnected", expected]
