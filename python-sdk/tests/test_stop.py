"""`stop()` of the asyncio and blocking clients."""

import asyncio
import threading

import pytest
from support import PATIENCE, PLAIN, QUEUE, forever, in_loop, until

import trunkline
import trunkline.sync


@in_loop
async def test_stop_answers_running_calls_and_leaves_new_ones_to_the_successor(address, n, caplog):
    async with trunkline.connect(address) as old, trunkline.connect(address) as client:
        runs, release = [], asyncio.Event()

        @old.provide(PLAIN + n)
        async def serve(kind):
            runs.append(kind)
            yield "progress"
            await (forever() if kind == "endless" else release.wait())
            yield "old"

        endless = client.subscribe(PLAIN + n, {"kind": "endless"})
        running = asyncio.create_task(client.request(PLAIN + n, {"kind": "running"}))
        await until(lambda: len(runs) == 2)
        stopped = old.stop(timeout=None)
        with pytest.raises(trunkline.TrunklineError, match="stopping"):
            old.provide(1)(lambda: 1)
        # On the same connection, the request follows the stop.
        with pytest.raises(trunkline.TrunklineError, match="TIMEOUT"):
            await old.request(PLAIN + n, {"kind": "new"}, timeout=0.1)
        release.set()
        await asyncio.gather(stopped, old.stop(), old.serve_forever())
        assert (await running).text() == "old"
        assert sorted(runs) == ["endless", "running"]
        await until(lambda: endless.status.state == "stale")
        assert "cut off" not in caplog.text


@pytest.mark.parametrize("cause", ["timeout", "session"])
@in_loop
async def test_calls_that_are_cut_off_are_logged(address, n, caplog, cause):
    async with trunkline.connect(address) as old, trunkline.connect(address) as client:
        started = asyncio.Event()

        @old.provide(PLAIN + n)
        async def hang():
            started.set()
            await forever()

        call = asyncio.create_task(client.request(PLAIN + n))
        await started.wait()
        with pytest.raises(trunkline.TrunklineError, match="OPTION_INVALID"):
            old.stop(timeout=-1)
        stopped = old.stop(timeout=0.1 if cause == "timeout" else None)
        if cause == "session":
            await old.close()
        await stopped
        [line] = [each for each in caplog.messages if "cut off" in each]
        assert cause in line
        assert f"calls: 1, services: [{PLAIN + n}]" in line
        client.provide(PLAIN + n)(lambda: "new")
        assert (await call).text() == "new"


@in_loop
async def test_a_handler_can_stop_its_client_and_still_answer(address, n):
    async with trunkline.connect(address) as old, trunkline.connect(address) as client:

        @old.provide(PLAIN + n)
        async def leave():
            await old.stop(timeout=None)
            return "bye"

        assert (await client.request(PLAIN + n)).text() == "bye"
        await old.serve_forever()


def test_a_blocking_stop_waits_for_the_close_except_in_a_handler(address, n):
    with trunkline.sync.connect(address) as old, trunkline.sync.connect(address) as client:
        states = []
        waiter = threading.Thread(target=lambda: (old.stop(), states.append(old.state)))

        @old.provide(PLAIN + n)
        def leave():
            old.stop(timeout=None)
            waiter.start()
            return old.state

        assert client.request(PLAIN + n).text() == "connected"
        waiter.join(PATIENCE)
        assert states == ["closed"]
        old.stop()


@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_discarded_acknowledgement_is_logged(address, n, caplog, concurrency):
    with trunkline.sync.connect(address) as client:
        client.publish(QUEUE + n, "job")
        client.consume(QUEUE + n, lambda _: client.stop(), group="g", concurrency=concurrency)
    assert caplog.text.count(f"queue {QUEUE + n}: stop() discards the acknowledgements") == 1


@pytest.mark.parametrize("is_settled", [False, True])
@in_loop
async def test_stop_warns_only_of_unsettled_messages(address, n, caplog, is_settled):
    async with trunkline.connect(address) as client, client.consumer(QUEUE + n, group="g") as jobs:
        await client.publish_many(QUEUE + n, ["taken", "prefetched"])
        job = await jobs.receive()
        if is_settled:
            await job.ack()
        await client.stop()
    assert ("jobs: 1, first message: 1" in caplog.text) != is_settled
