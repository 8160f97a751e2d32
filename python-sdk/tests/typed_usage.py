"""Released uses of the SDK that must keep passing mypy."""

import asyncio
from collections.abc import Callable

from trunkline import Consumer


async def stop(consumer: Consumer) -> Callable[[], None]:
    await consumer.stop()
    await asyncio.create_task(consumer.stop())
    return consumer.stop
