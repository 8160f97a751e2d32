"""Prints the messages that one API of the Python SDK receives per CPU second. Arguments: API ADDRESS CODE COUNT SIZE.

The CPU time includes all threads of the process, and excludes its start.
"""

import asyncio
import sys
import time

import trunkline

api, address = sys.argv[1:3]
code, count, size = map(int, sys.argv[3:])


async def receive_async() -> int:
    received = 0
    async with trunkline.connect(address) as client, client.subscribe(code, {"count": count, "size": size}) as messages:
        async for message in messages:
            received += len(message.body)
    return received


def receive_blocking() -> int:
    received = 0
    with trunkline.sync.connect(address) as client, client.subscribe(code, {"count": count, "size": size}) as messages:
        for message in messages:
            received += len(message.body)
    return received


begin = time.process_time()
total = asyncio.run(receive_async()) if api == "asyncio" else receive_blocking()
seconds = time.process_time() - begin
if total != count * size:
    sys.exit(f"received {total} bytes instead of {count * size}")
print(count / seconds)
