import threading

from support import QUEUE, python, wait_until

from trunkline import sync

CRASHING = """
import os, sys, trunkline.sync

def handle(message):
    if message.json() == 150:
        os._exit(3)

with trunkline.sync.connect(sys.argv[1]) as client:
    client.consume(int(sys.argv[2]), handle, group="workers")
"""


def test_a_crash_amid_short_jobs_repeats_none_that_had_returned(address, n):
    with sync.connect(address) as client:
        # All jobs fit the window, so no unread input can make the crash reset the connection.
        client.publish_many(QUEUE + n, range(200))
        with python(CRASHING, address, QUEUE + n) as worker:
            assert worker.wait() == 3
        with client.consumer(QUEUE + n, group="workers") as consumer:
            assert sorted(consumer.receive().json() for _ in range(50)) == list(range(150, 200))


def test_a_stop_amid_short_jobs_applies_before_the_next_one(address, n):
    handled = []

    def handle(message):
        handled.append(message.json())
        if message.json() == 100:
            consumer.stop()

    with sync.connect(address) as client:
        client.publish_many(QUEUE + n, range(200))
        consumer = client.consumer(QUEUE + n, group="workers")
        consumer.run(handle)
    assert handled == list(range(101))


def test_a_blocked_job_does_not_block_the_client(address, n):
    handled, release = [], threading.Event()

    def handle(message):
        handled.append(message.json())
        if len(handled) == 2:
            release.wait()
            consumer.stop()

    with sync.connect(address) as client:
        client.publish_many(QUEUE + n, range(3))
        consumer = client.consumer(QUEUE + n, group="workers")
        worker = threading.Thread(target=consumer.run, args=[handle])
        worker.start()
        wait_until(lambda: len(handled) == 2)
        assert client.publish(QUEUE + n, 3) == 4
        release.set()
        worker.join()
