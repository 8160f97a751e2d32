"""Runs RabbitMQ's six tutorials with pika. The first argument is the broker URL."""

import sys
import time

import pika

url = pika.URLParameters(sys.argv[1])


def connect():
    return pika.BlockingConnection(url)


def take(connection, got, count):
    """Processes events until the expected number of messages has arrived."""
    until = time.monotonic() + 20
    while len(got) < count and time.monotonic() < until:
        connection.process_data_events(time_limit=0.1)
    assert len(got) == count, (got, count)


def hello_world(connection, channel):
    channel.queue_declare(queue="hello")
    channel.basic_publish(exchange="", routing_key="hello", body="Hello World!")
    got = []
    channel.basic_consume(queue="hello", on_message_callback=lambda *m: got.append(m[3]), auto_ack=True)
    take(connection, got, 1)
    assert got == [b"Hello World!"], got


def work_queues(connection, channel):
    channel.queue_declare(queue="task_queue", durable=True)
    got = []
    workers = []
    for name in ("a", "b"):
        worker = connection.channel()
        worker.basic_qos(prefetch_count=1)

        def done(worker, method, _properties, body, name=name):
            got.append((name, body))
            worker.basic_ack(delivery_tag=method.delivery_tag)

        worker.basic_consume(queue="task_queue", on_message_callback=done)
        workers.append(worker)
    for number in range(10):
        channel.basic_publish(
            exchange="",
            routing_key="task_queue",
            body=str(number),
            properties=pika.BasicProperties(delivery_mode=2),
        )
    take(connection, got, 10)
    assert sorted(body for _, body in got) == [str(number).encode() for number in range(10)], got
    assert {name for name, _ in got} == {"a", "b"}, got
    for worker in workers:
        worker.close()


def subscribed(channel, exchange, keys):
    """Binds an exclusive queue with each key, and returns the list that collects its messages."""
    queue = channel.queue_declare(queue="", exclusive=True).method.queue
    for key in keys:
        channel.queue_bind(exchange=exchange, queue=queue, routing_key=key)
    got = []
    channel.basic_consume(queue=queue, on_message_callback=lambda *m: got.append(m[1].routing_key), auto_ack=True)
    return got


def publish_subscribe(connection, channel):
    channel.exchange_declare(exchange="logs", exchange_type="fanout")
    both = [subscribed(channel, "logs", [""]) for _ in range(2)]
    channel.basic_publish(exchange="logs", routing_key="", body="info: Hello World!")
    for got in both:
        take(connection, got, 1)


def routing(connection, channel):
    channel.exchange_declare(exchange="direct_logs", exchange_type="direct")
    errors = subscribed(channel, "direct_logs", ["error"])
    everything = subscribed(channel, "direct_logs", ["info", "warning", "error"])
    for severity in ("info", "error", "debug"):
        channel.basic_publish(exchange="direct_logs", routing_key=severity, body=severity)
    take(connection, everything, 2)
    take(connection, errors, 1)
    assert everything == ["info", "error"] and errors == ["error"]


def topics(connection, channel):
    channel.exchange_declare(exchange="topic_logs", exchange_type="topic")
    kernel = subscribed(channel, "topic_logs", ["kern.*"])
    critical = subscribed(channel, "topic_logs", ["*.critical", "kern.*"])
    everything = subscribed(channel, "topic_logs", ["#"])
    for key in ("kern.critical", "kern.info", "cron.critical", "cron.info", "kern.a.b"):
        channel.basic_publish(exchange="topic_logs", routing_key=key, body=key)
    take(connection, everything, 5)
    assert kernel == ["kern.critical", "kern.info"], kernel
    assert critical == ["kern.critical", "kern.info", "cron.critical"], critical


def remote_call(connection, channel):
    channel.queue_declare(queue="rpc_queue")

    def answer(channel, method, properties, body):
        channel.basic_publish(
            exchange="",
            routing_key=properties.reply_to,
            properties=pika.BasicProperties(correlation_id=properties.correlation_id),
            body=str(int(body) * 2),
        )
        channel.basic_ack(delivery_tag=method.delivery_tag)

    channel.basic_consume(queue="rpc_queue", on_message_callback=answer)
    callback = channel.queue_declare(queue="", exclusive=True).method.queue
    for reply_to in (callback, "amq.rabbitmq.reply-to"):
        client = connection.channel()
        got = []
        client.basic_consume(queue=reply_to, on_message_callback=lambda *m: got.append(m[2:]), auto_ack=True)
        client.basic_publish(
            exchange="",
            routing_key="rpc_queue",
            properties=pika.BasicProperties(reply_to=reply_to, correlation_id="call-1"),
            body="21",
        )
        take(connection, got, 1)
        assert got[0][0].correlation_id == "call-1" and got[0][1] == b"42", got
        client.close()


def confirms(connection, channel):
    channel.confirm_delivery()
    channel.queue_declare(queue="confirmed", durable=True)
    channel.basic_publish(exchange="", routing_key="confirmed", body="stored", mandatory=True)
    try:
        channel.basic_publish(exchange="", routing_key="nowhere", body="lost", mandatory=True)
        raise AssertionError("an unroutable message was taken")
    except pika.exceptions.UnroutableError:
        pass
    assert channel.queue_delete("confirmed").method.message_count == 1


for pattern in (hello_world, work_queues, publish_subscribe, routing, topics, remote_call, confirms):
    connection = connect()
    pattern(connection, connection.channel())
    connection.close()
    print(pattern.__name__, flush=True)
