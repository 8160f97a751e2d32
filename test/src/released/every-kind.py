"""Provides and uses every kind of service, at the dispatcher whose address is the argument."""

import asyncio
import sys

import trunkline

runs = []
jobs = []


async def prices(symbol: str):
    yield f"{symbol} 1"
    yield f"{symbol} 2"


async def stock(table):
    await table.replace({"apples": 3, "pears": 0})


async def add(a: int, b: int):
    return a + b


async def place():
    runs.append(1)
    return f"key {trunkline.execution()}, run {len(runs)}"


async def work(job):
    jobs.append(job.text())
    if job.text() == "bad":
        raise trunkline.PermanentError("gone")


def blocking(address):
    with trunkline.sync.connect(address) as client:
        print("blocking", client.request(3, {"a": 4, "b": 5}).json())


async def use_live_services(provider, client):
    print("stream", [price.text() async for price in client.subscribe(1, {"symbol": "ACME"})])
    async with client.table(2, filter="body > 0") as table:
        await table.ready()
        print("table", table.status, table.copy())
    print("call", (await client.request(3, {"a": 2, "b": 3})).json())
    try:
        await client.request(3, {"a": 2})
    except trunkline.TrunklineError as error:
        print("refused", error.code)
    print("command", [(await trunkline.command(client, 4, execution=key)).text() for key in "aab"])
    async with client.subscribe(5, {"to": "ada"}) as inbox:
        await inbox.accepted()
        for to in ("bob", "ada"):
            await trunkline.push(provider, 5, f"for {to}", params={"to": to})
        print("push", (await inbox.receive()).text())


async def use_queues(provider, client):
    print("published", *[await provider.publish(41, body, id=body) for body in ("bad", "bad", "good")])
    worker = asyncio.create_task(client.consume(41, work, group="g"))
    async with client.consumer(42, group="g") as dead:
        letter = await dead.receive()
        print(f"dead letter {letter.text()}, {letter.attrs['deadReason']}, {letter.attrs['deadCount']}")
    while len(jobs) < 2:
        await asyncio.sleep(0.01)
    worker.cancel()
    print("jobs", jobs)


async def main(address):
    print(trunkline.__file__)
    async with trunkline.connect(address) as provider, trunkline.connect(address) as client:
        provider.provide(1)(prices)
        provider.provide_table(2)(stock)
        provider.provide(3)(add)
        provider.provide(4)(place)
        await use_live_services(provider, client)
        await use_queues(provider, client)
        await asyncio.to_thread(blocking, address)


asyncio.run(asyncio.wait_for(main(sys.argv[1]), 120))
