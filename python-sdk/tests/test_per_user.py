"""Handlers of per-user services (PROTOCOL.md §46), against a real dispatcher."""

import hashlib
from dataclasses import dataclass

import pytest
from support import in_loop

import trunkline
from trunkline import TrunklineError, command, sync

CALL, TABLE, COMMAND, UNPROTECTED = 1, 2, 3, 4


@pytest.fixture
def shop(start_dispatcher):
    services = [
        {"code": CALL, "perUser": True},
        {"code": TABLE, "perUser": True, "keep": "lastPerKey"},
        {"code": COMMAND, "perUser": True, "serves": "commands", "deadline": "30s"},
        {"code": UNPROTECTED},
    ]
    names = ["ada", "bob", "backend"]
    tokens = [{"name": each, "role": "all", "sha256": hashlib.sha256(each.encode()).hexdigest()} for each in names]
    access = {"roles": {"all": {"subscribe": "all", "provide": "all"}}, "tokens": tokens}
    return start_dispatcher(services=services, access=access).address


@dataclass
class Search:
    status: str


@in_loop
async def test_each_user_reaches_the_handler_under_their_own_name(shop):
    async with await trunkline.connect(shop, token="backend") as backend:

        @backend.provide(CALL)
        async def search(params: Search):
            return [trunkline.user(), params.status]

        @backend.provide_table(TABLE)
        async def orders(table):
            await table.replace({"owner": trunkline.user()})

        @backend.provide(COMMAND)
        def place(user: str):
            return [user, trunkline.user()]

        for name in ["ada", "bob"]:
            user = f"token:{name}"
            async with await trunkline.connect(shop, token=name) as client:
                assert (await client.request(CALL, {"status": "open"})).json() == [user, "open"]
                assert (await command(client, COMMAND, execution="same")).json() == [user, user]
                async with client.subscribe(TABLE) as rows:
                    assert (await anext(aiter(rows))).text() == user
                with pytest.raises(TrunklineError, match="FORBIDDEN"):
                    await client.request(CALL, {"status": "open", "user": "token:ada"})


def test_a_handler_refuses_a_user_that_the_client_has_set(shop, caplog):
    with sync.connect(shop, token="backend") as backend, sync.connect(shop, token="bob") as bob:

        @backend.provide(UNPROTECTED, raw=True)
        def orders(request):
            return f"the orders of {trunkline.user()}"

        with pytest.raises(TrunklineError, match=r'FORBIDDEN.*set "perUser": true'):
            bob.request(UNPROTECTED, {"user": "token:ada"})
    assert 'set "perUser": true' in caplog.text


def test_there_is_no_user_outside_a_handler():
    with pytest.raises(TrunklineError, match="FORBIDDEN"):
        trunkline.user()
