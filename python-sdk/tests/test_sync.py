"""The blocking API."""

import inspect
import itertools
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import LOSSLESS, PATIENCE, PLAIN, QUEUE, python, wait_until

import trunkline
from trunkline import Message, Stale, Status, TrunklineError, sync


@pytest.mark.parametrize("name", ["Client", "Subscription", "Consumer", "QueueMessage", "Table", "Queues"])
def test_both_apis_have_the_same_members_and_parameters(name):
    def members(kind):
        public = inspect.getmembers(kind)
        return {
            member: [(each.name, each.default) for each in inspect.signature(value).parameters.values()]
            if callable(value)
            else None
            for member, value in public
            if not member.startswith("_")
        }

    assert members(getattr(sync, name)) == members(getattr(trunkline, name))


def test_a_generator_streams_in_order_and_is_closed_when_the_subscriber_leaves(address, n):
    closed = threading.Event()
    with sync.connect(address) as client:

        @client.provide(LOSSLESS + n)
        def count(first: int):
            try:
                yield from itertools.count(first)
            finally:
                closed.set()

        with client.subscribe(LOSSLESS + n, {"first": 5}) as numbers:
            assert [each.json() for each in itertools.islice(numbers, 5000)] == list(range(5, 5005))
        assert list(numbers) == []
        assert closed.wait(PATIENCE)


def test_events_and_errors_reach_the_calling_thread(address, n):
    with sync.connect(address) as client:
        subscription = client.subscribe(PLAIN + n)
        with pytest.raises(TimeoutError):
            subscription.receive(timeout=0)

        @client.provide(PLAIN + n)
        def feed():
            yield 1
            yield Stale("down")
            raise TrunklineError("REFUSED", "gone")

        events = []
        with pytest.raises(TrunklineError, match="REFUSED: gone"):
            events.extend(subscription.events())
        assert isinstance(events[-3], Message)
        assert events[-2:] == [Status("stale", "down"), Status("ended", "gone")]


def test_threads_and_handlers_share_a_client(address, n):
    with sync.connect(address) as client, ThreadPoolExecutor(8) as pool:
        client.provide(PLAIN + n)(lambda body: client.publish(QUEUE + n, body))
        answers = pool.map(lambda body: client.request(PLAIN + n, {"body": body}).json(), range(40))
        assert sorted(answers) == list(range(1, 41))


@pytest.mark.parametrize("concurrency", [1, 4])
def test_consume_acknowledges_returns_and_retries_exceptions(address, n, concurrency):
    done, threads = [], set()

    def handle(message):
        threads.add(threading.current_thread())
        if message.sequence == 3 and not message.redelivered:
            raise ValueError("once more")
        if message.sequence == 4:
            message.ack()
        done.append(message.json())
        if len(done) == 20:
            consumer.stop()

    with sync.connect(address) as client:
        client.publish_many(QUEUE + n, (number for number in range(20)))
        consumer = client.consumer(QUEUE + n, group="g", concurrency=concurrency)
        consumer.run(handle)
        assert sorted(done) == list(range(20))
        assert (threads == {threading.current_thread()}) == (concurrency == 1)
        client.publish(QUEUE + n, "new")
        assert next(client.consumer(QUEUE + n, group="g")).text() == "new"


def test_an_async_consumer_handler_is_rejected(address, n):
    async def handle(message):
        pass

    with sync.connect(address) as client, pytest.raises(TrunklineError, match="needs a plain function"):
        client.consume(QUEUE + n, handle, group=None)


def test_closing_from_another_thread_ends_loops_and_the_thread_of_the_client(address, n):
    client = sync.connect(address)
    with ThreadPoolExecutor() as pool:
        loops = [
            pool.submit(list, each) for each in (client.subscribe(PLAIN + n), client.consumer(QUEUE + n, group=None))
        ]
        serving = pool.submit(client.serve_forever)
        client.close()
        assert [each.result() for each in (*loops, serving)] == [[], [], None]
    with pytest.raises(TrunklineError, match="CLOSED"):
        client.request(PLAIN + n)
    wait_until(lambda: all(each.name != "trunkline" for each in threading.enumerate()))


BLOCKED_WORKERS = {
    "blocking": "with trunkline.sync.connect(address) as client: client.consume(queue, handle, group='g')",
    "threads": "trunkline.sync.connect(address).consume(queue, handle, group='g', concurrency=2)",
    "asyncio": """
async def main():
    async with trunkline.connect(address) as client:
        await client.consume(queue, handle, group='g')
asyncio.run(main())""",
}


@pytest.mark.parametrize("kind", BLOCKED_WORKERS)
def test_ctrl_c_stops_a_blocked_worker_and_returns_its_message(address, n, kind):
    start = """
import asyncio, signal, sys, time, trunkline
signal.signal(signal.SIGINT, signal.default_int_handler)
address, queue = sys.argv[1], int(sys.argv[2])
def handle(message):
    print("started")
    while True: time.sleep(0.05)
"""
    with sync.connect(address) as client, python(start + BLOCKED_WORKERS[kind], address, QUEUE + n) as worker:
        try:
            client.publish(QUEUE + n, "job")
            assert worker.stdout.readline() == "started\n"
            worker.send_signal(signal.SIGINT)
            _, errors = worker.communicate(timeout=PATIENCE)
        finally:
            worker.kill()
        assert errors.endswith("KeyboardInterrupt\n")
        assert "Warning" not in errors and "never retrieved" not in errors
        assert next(client.consumer(QUEUE + n, group="g")).redelivered


def test_a_forked_child_cannot_use_or_disturb_the_client_of_its_parent(address):
    source = """
import os, sys, trunkline
with trunkline.sync.connect(sys.argv[1]) as client:
    session = client.request(0, {"show": "me"}).json()["session"]
    if os.fork() == 0:
        try:
            client.request(0, {"show": "me"})
        except trunkline.TrunklineError as error:
            print(error.code)
        with trunkline.sync.connect(sys.argv[1]) as own:
            print(own.request(0, {"show": "me"}).json()["session"] != session)
        sys.exit()
    os.wait()
    print(client.request(0, {"show": "me"}).json()["session"] == session)
"""
    with python(source, address) as program:
        assert program.communicate(timeout=PATIENCE)[0].split() == ["STATE_INVALID", "True", "True"]


def test_stop_in_a_handler_hands_back_the_other_messages_before_the_handler_returns(address, n):
    rest = []

    def handle(message):
        consumer.stop()
        with client.consumer(QUEUE + n, group="g") as other:
            rest.extend(next(other) for _ in range(2))
            for each in rest:
                each.ack()

    with sync.connect(address) as client:
        client.publish_many(QUEUE + n, range(3))
        consumer = client.consumer(QUEUE + n, group="g")
        consumer.run(handle)
        assert [(each.json(), each.deliveries) for each in rest] == [(1, 1), (2, 1)]
        client.publish(QUEUE + n, "new")
        assert next(client.consumer(QUEUE + n, group="g")).text() == "new"


def test_a_consumer_reads_with_a_timeout(address, n):
    with sync.connect(address) as client, client.consumer(QUEUE + n, group="g") as consumer:
        with pytest.raises(TimeoutError):
            consumer.receive(timeout=0.01)
        assert consumer.fetch(2, timeout=0.01) == []
        client.publish_many(QUEUE + n, range(2))
        consumer.receive(PATIENCE).ack()
        (last,) = consumer.fetch(2, PATIENCE)
        last.ack()


def test_queues_are_administered(address):
    with sync.connect(address) as client:
        queues = client.queues
        queues.declare(7011)
        queues.declare(7010, {"maxDeliveries": 1, "deadLetter": 7011}, name="jobs")
        first = trunkline.Publication({"id": 2**60}, key="k", attrs={"raw": b"\x01"}, ttl=600)
        client.publish_many(7010, [first, "text", b"\xff", 4])
        peeked = queues.peek(7010, limit=3)
        assert [each.body for each in peeked] == [{"id": 2**60}, "text", b"\xff"]
        assert (peeked[0].key, peeked[0].attrs, peeked[0].ttl) == ("k", {"raw": b"\x01"}, 600)
        assert (queues.remove(7010, 4), queues.remove(7010, 4)) == (True, False)
        with client.consumer(7010, group="g") as consumer:
            for _ in range(3):
                consumer.receive().nack()
        wait_until(lambda: len(queues.peek(7011)) == 3)
        assert (queues.pause_group(7010, "g"), queues.pause_group(7010, "g")) == (True, False)
        (queue,) = [each for each in queues.list() if each.code == 7010]
        assert (queue.name, queue.declared_by, queue.groups[0].dead_lettered) == ("jobs", "admin", 3)
        assert queue.groups[0].paused and queues.resume_group(7010, "g")
        assert queues.redrive(7010, dry_run=True).redriven == 3
        assert queues.redrive(7010, keep_x_death=True, dry_run=True).redriven == 3
        queues.declare(7012, name="other jobs")
        preview = queues.redrive(7010, to="other jobs", dry_run=True)
        assert (preview.destinations, preview.names[7012]) == ({(7012, "*"): 3}, "other jobs")
        assert queues.delete(7012)
        progress = []
        result = queues.redrive(7010, limit=2, on_progress=progress.append)
        assert (result.redriven, result.destinations, progress[-1]) == (2, {(7010, "g"): 2}, result)
        assert (queues.redeliver(7010, "g"), queues.purge(7011), queues.delete_group(7010, "g")) == (0, 1, True)
        assert (queues.delete(7010), queues.delete(7010)) == (True, False)
        with pytest.raises(TrunklineError, match="UNKNOWN_SERVICE"):
            queues.purge(7010)


def test_a_listener_may_use_its_client(address):
    states, connected = [], threading.Event()

    def on_state(state, reason):
        connected.wait()
        states.append(state if state == "closed" else client.request(0, {"show": "me"}).code)

    with sync.connect(address, on_state=on_state) as client:
        connected.set()
        wait_until(lambda: states)
    assert states == [0, "closed"]


def test_workers_reconnect_after_the_main_thread_has_returned(start_dispatcher):
    source = """
import asyncio, sys, threading, trunkline
async def connect(address):
    async with trunkline.connect(address) as client:
        print(client.state)
def work():
    threading.main_thread().join()
    for address in sys.argv[1:]:
        with trunkline.sync.connect(address) as client:
            print(client.state)
        asyncio.run(connect(address))
threading.Thread(target=work).start()
"""
    addresses = start_dispatcher(listen=["tcp://127.0.0.1:0", "ws://127.0.0.1:0"]).addresses
    with python(source, *(each.replace("127.0.0.1", "localhost") for each in addresses)) as program:
        assert program.communicate(timeout=PATIENCE) == ("connected\n" * 4, "")
