"""Reads status changes and gaps along with messages. Run it beside provider.py of docs/python.md."""

import asyncio

import trunkline
from trunkline import Gap, Message, SnapshotEnd, Status


async def main() -> None:
    async with trunkline.connect("tcp://127.0.0.1:7400") as client, client.subscribe(1001, {"symbol": "INIT"}) as prices:
        async for event in prices.events():
            match event:
                case Status(state, reason):  # waiting, live, stale, disconnected or ended
                    print("status:", state, reason)
                case Gap(count):  # The count is 0 if it is unknown.
                    print("lost:", count)
                case SnapshotEnd():
                    print("the snapshot is complete")
                case Message():
                    print("price:", event.json()["price"])
                    break


asyncio.run(main())
