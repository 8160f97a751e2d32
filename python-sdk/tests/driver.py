"""The driver through which the conformance suite (test/conformance.mjs) operates this SDK."""

import asyncio
import itertools
import json
import sys
import threading
from collections.abc import AsyncIterator
from typing import Any

import trunkline
from trunkline import Gap, Message, QueueMessage, SnapshotEnd, Status, TrunklineError

Command = dict[str, Any]


def write(event: str, command: Command, **fields: object) -> None:
    print(json.dumps({"event": event, "id": command["id"], **fields}), flush=True)


def pick(command: Command, *names: str) -> dict[str, Any]:
    return {name: command[name] for name in names if name in command}


def describe(message: Message) -> dict[str, Any]:
    meta = {"key": message.key, "tag": message.tag, "attrs": message.attrs}
    return {"body": message.text(), "sequence": message.sequence, **meta}


def params_of(command: Command) -> object:
    if "params" not in command:
        return None
    try:
        params = json.loads(command["params"])
    except (ValueError, RecursionError) as error:
        raise TrunklineError("PARAMS_INVALID", str(error)) from None
    # For the SDK, `None` means no params.
    return b"null" if params is None else params


class Driver:
    client: trunkline.Client

    def __init__(self) -> None:
        self.numbers = itertools.count(1)
        self.tasks: dict[int, asyncio.Task[None]] = {}
        self.resumed: dict[int, asyncio.Event] = {}
        self.consumers: dict[int, trunkline.Consumer] = {}
        self.provided: dict[int, int] = {}
        self.streams: dict[int, asyncio.Queue[Command]] = {}
        self.deliveries: dict[int, asyncio.Future[str]] = {}

    def start(self, command: Command) -> None:
        self.tasks[command["id"]] = asyncio.create_task(self.run(command))

    async def run(self, command: Command) -> None:
        try:
            if "stream" in command:
                self.streams[command["stream"]].put_nowait(command)
            elif "delivery" in command:
                if not self.deliveries[command["delivery"]].done():
                    self.deliveries[command["delivery"]].set_result(command["op"])
            else:
                await getattr(self, command["op"])(command)
        except TrunklineError as error:
            write("error", command, code=error.code)

    async def connect(self, command: Command) -> None:
        tokens = command.get("tokens", [""])
        self.client = await trunkline.connect(
            command["addresses"],
            token=lambda: tokens.pop(0) if len(tokens) > 1 else tokens[0],
            receive_window=command["window"],
            heartbeat=command["heartbeatMs"] / 1000,
        )
        write("done", command)

    async def subscribe(self, command: Command) -> None:
        options = pick(command, "filter", "overflow", "start", "removals")
        async with self.client.subscribe(command["code"], params_of(command), **options) as subscription:
            if command.get("paused"):
                await self.resumed.setdefault(command["id"], asyncio.Event()).wait()
            async for event in subscription.events():
                match event:
                    case Message():
                        write("message", command, **describe(event), snapshot=event.snapshot, removed=event.removed)
                    case Status(state):
                        write("status", command, state=state)
                    case Gap(count=count, reason=reason):
                        write("gap", command, count=count, reason=reason)
                    case SnapshotEnd():
                        write("snapshotEnd", command)
        write("done", command)

    async def table(self, command: Command) -> None:
        options = pick(command, "filter")
        async with self.client.table(command["code"], params_of(command), decode=Message.text, **options) as table:
            async for _ in table.changes():
                write("table", command, status=table.status, rows=table.copy())
        write("done", command)

    async def resume(self, command: Command) -> None:
        self.resumed[command["target"]].set()

    async def request(self, command: Command) -> None:
        answer = await self.client.request(command["code"], params_of(command), timeout=command["timeoutMs"] / 1000)
        write("done", command, body=answer.text())

    async def provide(self, command: Command) -> None:
        async def echo(request: trunkline.Request) -> object:
            return request.params

        async def follow(**params: object) -> AsyncIterator[object]:
            stream = next(self.numbers)
            steps = self.streams[stream] = asyncio.Queue[Command]()
            write("started", command, stream=stream, **({"params": json.dumps(params)} if params else {}))
            try:
                while (step := await steps.get())["op"] != "end":
                    if step["op"] == "fail":
                        raise TrunklineError(step["code"]) if "code" in step else RuntimeError("failed on request")
                    if step["op"] == "respond":
                        yield trunkline.Response(**pick(step, "body", "key", "tag", "attrs", "removed"))
                    else:
                        yield trunkline.Stale(step["reason"]) if step["op"] == "stale" else Gap()
            finally:
                write("stopped", command, stream=stream)

        if command.get("echo"):
            self.client.provide(command["code"], raw=True)(echo)
        else:
            self.client.provide(command["code"])(follow)
        self.provided[command["id"]] = command["code"]

    async def publish(self, command: Command) -> None:
        options = pick(command, "key", "tag", "attrs")
        sequence = await self.client.publish(command["code"], command["body"], id=command.get("messageId"), **options)
        write("done", command, sequence=sequence)

    async def push(self, command: Command) -> None:
        options = pick(command, "key", "tag", "attrs")
        event = await trunkline.push(
            self.client, command["code"], command["body"], params=params_of(command), **options
        )
        write("done", command, sequence=event.sequence, subscribed=event.subscribed)

    async def consume(self, command: Command) -> None:
        async def handle(message: QueueMessage) -> None:
            delivery = next(self.numbers)
            verdict = self.deliveries[delivery] = asyncio.get_running_loop().create_future()
            counts = {"deliveries": message.deliveries, "redelivered": message.redelivered}
            write("delivery", command, delivery=delivery, **describe(message), **counts)
            if await verdict == "nack":
                raise RuntimeError("rejected on request")

        options = pick(command, "group", "window", "concurrency")
        consumer = self.consumers[command["id"]] = self.client.consumer(command["code"], **options)
        await consumer.run(handle)

    async def stop(self, command: Command) -> None:
        self.consumers[command["target"]].stop()
        await self.tasks[command["target"]]
        write("done", command)

    async def cancel(self, command: Command) -> None:
        if command["target"] in self.provided:
            self.client.withdraw(self.provided.pop(command["target"]))
        task = self.tasks[command["target"]]
        task.cancel()
        await asyncio.wait([task])
        write("done", command)

    async def close(self, command: Command) -> None:
        await self.client.close()
        write("done", command)


async def main() -> None:
    driver, loop, ended = Driver(), asyncio.get_running_loop(), asyncio.Event()

    def read_commands() -> None:
        for line in sys.stdin.buffer:
            loop.call_soon_threadsafe(driver.start, json.loads(line))
        loop.call_soon_threadsafe(ended.set)

    threading.Thread(target=read_commands, daemon=True).start()
    await ended.wait()


if __name__ == "__main__":
    asyncio.run(main())
