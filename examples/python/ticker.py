"""A blocking generator that stops as soon as its stream has ended."""

import time
from collections.abc import Iterator

import trunkline

with trunkline.sync.connect("tcp://127.0.0.1:7400") as client:

    @client.provide(1005)
    def hours() -> Iterator[float]:
        cancelled = trunkline.cancellation()
        yield time.time()
        while not cancelled.wait(3600):
            yield time.time()
        print("stopped")

    for message in client.subscribe(1005):
        break
