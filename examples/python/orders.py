"""Provides a command on every node of a cluster: python orders.py tcp://a:7400 tcp://b:7400"""

import asyncio
import signal
import sys

import trunkline


async def place(sku: str) -> dict[str, str]:
    print("placing", sku, "with the key", trunkline.execution())
    return {"ordered": sku}


async def serve(address: str) -> None:
    # Without a timeout, connect() waits until the node is up.
    async with trunkline.connect(address) as client:
        client.provide(1130)(place)
        try:
            await client.serve_forever()
        finally:
            await client.stop()


async def main() -> None:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(serve(address)) for address in sys.argv[1:]]
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, lambda: [task.cancel() for task in tasks])


asyncio.run(main())
