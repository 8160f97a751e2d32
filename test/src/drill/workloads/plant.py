"""The drill's Python provider. Its arguments are a token and the dispatchers' addresses."""

import asyncio
import itertools
import json
import signal
import sys
import time
import uuid

import trunkline


def now():
    return int(time.time() * 1000)


def record(**fact):
    print(json.dumps({"at": now(), "workload": "plant/python", **fact}), flush=True)


async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with trunkline.connect(sys.argv[2:], token=sys.argv[1]) as client:

        @client.provide(1102)
        async def readings(name: str):
            series = uuid.uuid4().hex
            record(type="subscribed", id=series, request=name)
            try:
                for n in itertools.count(1):
                    yield {"series": series, "n": n, "time": now()}
                    await asyncio.sleep(0.5)
            finally:
                record(type="unsubscribed", id=series)

        record(type="started", id="python")
        await stop.wait()


asyncio.run(main())
