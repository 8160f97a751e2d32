"""Services with `authorize` (PROTOCOL.md §46.4), against a real dispatcher."""

import asyncio
import hashlib

import pytest
from support import in_loop, until

import trunkline
from trunkline import Status, TrunklineError

MEMBER, TICKETS, INBOX = 1, 2, 3
RED = {"team": "red"}


@pytest.fixture
def desk(start_dispatcher):
    params = {"type": "object", "properties": {"team": {"type": "string"}}}
    services = [
        {"code": MEMBER, "perUser": True, "keep": "last", "params": params},
        {"code": TICKETS, "keep": "lastPerKey", "authorize": MEMBER, "params": params},
        {"code": INBOX, "push": True, "perUser": True, "authorize": MEMBER, "params": params},
    ]
    names = ["ada", "backend"]
    tokens = [{"name": each, "role": "all", "sha256": hashlib.sha256(each.encode()).hexdigest()} for each in names]
    access = {"roles": {"all": {"subscribe": "all", "provide": "all"}}, "tokens": tokens}
    return start_dispatcher(services=services, access=access).address


@in_loop
async def test_a_subscription_resumes_after_a_pause_and_a_table_is_emptied_at_a_denial(desk):
    removed = asyncio.Event()

    async def member(team: str):
        yield (trunkline.user(), team) == ("token:ada", "red")
        await removed.wait()
        yield False
        await asyncio.Event().wait()

    async def tickets(table, team: str):
        await table.replace({"1": {"subject": "first"}})

    async with trunkline.connect(desk, token="backend") as backend, trunkline.connect(desk, token="ada") as ada:
        backend.provide(MEMBER)(member)
        backend.provide_table(TICKETS)(tickets)
        async with ada.table(TICKETS, RED) as rows, ada.subscribe(INBOX, RED) as inbox:
            await inbox.accepted()
            await until(lambda: rows.status == "live")
            backend.withdraw(MEMBER)
            await until(lambda: inbox.status.state != "live" and rows.status == "stale")
            await trunkline.push(backend, INBOX, "during the pause", params=RED, user="token:ada")
            assert len(rows) == 1

            backend.provide(MEMBER)(member)
            states = []
            async for event in inbox.events():
                if isinstance(event, trunkline.Message):
                    assert event.text() == "during the pause"
                    break
                if isinstance(event, Status) and event.state != "waiting":
                    states.append(event.state)
            assert states == ["live", "disconnected", "live"]
            await until(lambda: rows.status == "live")

            removed.set()
            with pytest.raises(TrunklineError, match="FORBIDDEN"):
                await inbox.receive()
            await until(lambda: rows.status == "ended")
            assert len(rows) == 0
