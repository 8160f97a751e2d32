"""Tests a simple queue and a topic exchange with kombu. The first argument is the broker URL."""

import socket
import sys

from kombu import Connection, Exchange, Queue

with Connection(sys.argv[1]) as connection:
    with connection.SimpleQueue("kombu") as queue:
        queue.put({"number": 2**40, "text": "é"}, headers={"retries": 3})
        message = queue.get(timeout=20)
        assert message.payload == {"number": 2**40, "text": "é"}, message.payload
        assert message.headers == {"retries": 3}, message.headers
        message.ack()

    got = []
    exchange = Exchange("kombu.topic", type="topic", durable=True)
    queue = Queue("kombu.orders", exchange, routing_key="order.*", queue_arguments={"x-max-priority": 5})

    def handle(body, message):
        got.append(body)
        message.ack()

    with connection.Consumer(queue, callbacks=[handle], prefetch_count=2):
        producer = connection.Producer()
        for key in ("order.new", "invoice.new", "order.paid"):
            producer.publish(key, exchange=exchange, routing_key=key, priority=3, retry=True)
        while len(got) < 2:
            connection.drain_events(timeout=20)
    assert sorted(got) == ["order.new", "order.paid"], got
    print("kombu", flush=True)
