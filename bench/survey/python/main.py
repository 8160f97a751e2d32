"""One process of the survey's Python cases: main.py provider|client SIZE URL TOKEN NATS.

Each line of input names a method of `Steps`. The reply has the units that it has processed, and the CPU time in µs.
"""

import asyncio
import functools
import itertools
import json
import logging
import sys
import time
from collections.abc import AsyncIterator

import trunkline
import trunkline.sync
from minimal_nats import Nats
from orders import Order, Summary, dumps, order, order_model, read_order, write_order

# The services of python.mjs.
CALL, PLAIN_CALL, POOLED_CALL, COMMAND, TYPED_CALL, MANUAL_CALL = range(1, 7)
TABLE_QUERY, VALUE_QUERY, MEMBER, AUTHORIZED, PER_USER, EVENTS, UNDECLARED, UNUSED = range(10, 18)
IN_FLIGHT = 32
# The approximate number of orders in one measurement.
ORDERS = 3200

role, size, url, token, nats_address = sys.argv[1], int(sys.argv[2]), *sys.argv[3:]
ORDER_LIST = [order(n) for n in range(size)]
REPEATS = max(5, ORDERS // size)
MESSAGES = max(500, 5 * ORDERS // size)
numbers = itertools.count()


def provide(client, nats):
    typed = list(map(read_order, ORDER_LIST))

    def lookup(id: int, currency: str) -> list:
        return ORDER_LIST

    async def answer(id: int, currency: str) -> list:
        return ORDER_LIST

    async def answer_nats(body):
        return dumps(await answer(**json.loads(body))).encode()

    async def stream(id: int) -> AsyncIterator[list]:
        for _ in range(MESSAGES):
            yield ORDER_LIST
        await asyncio.Future()

    def changed():
        ORDER_LIST[0] = order(0, next(numbers))
        return ORDER_LIST

    for code in (CALL, COMMAND):
        client.provide(code)(answer)
    for code in (EVENTS, UNDECLARED):
        client.provide(code)(stream)
    nats.serve(b"call", answer_nats)
    nats.subscribe(b"notify", lambda _, reply, __: nats.publish(reply, b""))
    client.provide(PLAIN_CALL)(lookup)

    @client.provide(POOLED_CALL)
    async def pooled(id: int, currency: str) -> list:
        return await asyncio.to_thread(lookup, id, currency)

    @client.provide(TYPED_CALL)
    async def typed_call(id: int, currency: str) -> list[Order]:
        return typed

    @client.provide(MANUAL_CALL)
    async def manual_call(id: int, currency: str) -> list:
        return list(map(write_order, typed))

    @client.provide_query(TABLE_QUERY, key=lambda row: row["id"], rerun=None)
    async def rows() -> list:
        return changed()

    @client.provide_query(VALUE_QUERY, rerun=None)
    async def value() -> list:
        return changed()

    @client.provide_query(MEMBER, rerun=None)
    async def member(team: int) -> bool:
        return True

    @client.provide_query(range(AUTHORIZED, PER_USER + 1), rerun=None)
    async def team_order(team: int) -> dict:
        return ORDER_LIST[0]


async def repeat(count, in_flight, action):
    left = iter(range(count))

    async def work():
        for _ in left:
            await action(next(numbers))

    await asyncio.gather(*(work() for _ in range(in_flight)))
    return count


def params_of(n):
    return {"id": n, "currency": "EUR"}


class Steps:
    def __init__(self, client, nats):
        self.client, self.nats = client, nats
        self.message = trunkline.Message((), b"", dumps(ORDER_LIST).encode())
        self.calls = max(10 * IN_FLIGHT, ORDERS // size)

    @functools.cached_property
    def blocking(self):
        return trunkline.sync.connect(url, token=token)

    async def nothing(self):
        return 0

    # ---- Models ----

    def _convert(self, convert):
        for _ in range(REPEATS):
            convert()
        return REPEATS * size

    async def dataclasses(self):
        return self._convert(lambda: self.message.json(list[Order]))

    async def dataclasses_by_hand(self):
        return self._convert(lambda: list(map(read_order, json.loads(self.message.body))))

    async def typed_dicts(self):
        return self._convert(lambda: self.message.json(list[Summary]))

    async def loads(self):
        return self._convert(lambda: json.loads(self.message.body))

    @functools.cached_property
    def _models(self):
        import pydantic

        return (hint := list[order_model()]), pydantic.TypeAdapter(hint)

    async def pydantic(self):
        return self._convert(lambda: self.message.json(self._models[0]))

    async def validate_json(self):
        return self._convert(lambda: self._models[1].validate_json(self.message.body))

    # ---- Calls ----

    async def request(self, code):
        async def call(n):
            (await self.client.request(int(code), params_of(n))).json()

        return await repeat(self.calls, IN_FLIGHT, call)

    async def nats_request(self):
        async def call(n):
            json.loads(await self.nats.request(b"call", dumps(params_of(n)).encode()))

        return await repeat(self.calls, IN_FLIGHT, call)

    async def command(self):
        async def call(n):
            (await trunkline.command(self.client, COMMAND, params_of(n))).json()

        return await repeat(self.calls, IN_FLIGHT, call)

    # ---- Queries and streams ----

    async def invalidate(self):
        return await repeat(ORDERS, size, lambda n: self.client.invalidate(UNUSED, params_of(n)))

    async def nats_notify(self):
        return await repeat(ORDERS, size, lambda n: self.nats.request(b"notify", dumps(params_of(n)).encode()))

    async def rerun(self, code):
        async with self.client.subscribe(int(code)) as stream:
            latest = -1
            for _ in range(REPEATS):
                while (version := _version_of((await stream.receive()).json())) <= latest:
                    pass
                latest = version
                await self.client.invalidate(int(code))
        return REPEATS * size

    async def compare_rows(self):
        sent = {}
        for _ in range(REPEATS):
            rows = {row["id"]: dumps(row).encode() for row in ORDER_LIST}
            _, sent = [key for key, row in rows.items() if sent.get(key) != row], rows
        return REPEATS * size

    async def compare_value(self):
        return self._convert(lambda: dumps(ORDER_LIST).encode() == self.message.body)

    async def open_teams(self, code):
        for _ in range(max(1, 1000 // size)):
            streams = [self.client.subscribe(int(code), {"team": next(numbers)}) for _ in range(size)]
            for each in streams:
                await each.receive()
            for each in streams:
                await each.close()
        return max(1, 1000 // size) * size

    async def read(self, code):
        left = MESSAGES
        async with self.client.subscribe(int(code), {"id": next(numbers)}, overflow="block") as stream:
            async for message in stream:
                message.json()
                if (left := left - 1) == 0:
                    return MESSAGES * size

    # ---- Queues ----

    async def fill(self, code):
        body = dumps(ORDER_LIST)
        jobs = (trunkline.Publication(body, key=f"customer-{n}", json=True) for n in range(self.calls))
        return len(await self.client.publish_many(int(code), jobs))

    def _handler(self, consumer):
        left = self.calls

        def handle(message):
            nonlocal left
            message.json()
            if (left := left - 1) == 0:
                consumer.stop()

        return handle

    async def work(self, code):
        consumer = self.client.consumer(int(code), group="workers")
        handle = self._handler(consumer)

        async def handle_in_loop(message):
            handle(message)

        await consumer.run(handle_in_loop)
        return self.calls

    async def work_blocking(self, code):
        consumer = self.blocking.consumer(int(code), group="workers")
        await asyncio.to_thread(consumer.run, self._handler(consumer))
        return self.calls


def _version_of(body):
    first = body[0] if isinstance(body, list) else body
    return first["version"] if first["id"] == ORDER_LIST[0]["id"] else -1


async def main():
    nats = await Nats.connect(nats_address)
    async with trunkline.connect(url, token=token) as client:
        if role == "provider":
            provide(client, nats)
        steps = Steps(client, nats)
        while line := await asyncio.to_thread(sys.stdin.readline):
            name, *arguments = line.split()
            print(await getattr(steps, name)(*arguments), time.process_time() * 1e6, flush=True)


logging.getLogger("trunkline").setLevel(logging.ERROR)
asyncio.run(main())
