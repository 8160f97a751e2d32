"""Reads a queue in a loop, with explicit acknowledgements."""

import asyncio

import trunkline


async def main() -> None:
    async with trunkline.connect("tcp://127.0.0.1:7400") as client, client.consumer(4001, group="audit") as orders:
        async for message in orders:
            print(message.sequence, message.json())
            await message.ack()
            break


asyncio.run(main())
