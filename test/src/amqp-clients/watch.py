"""Prints the routing key and body of each message in a queue, reconnecting as needed. Usage: watch.py URL QUEUE"""

import sys
import time

import pika

url, queue = sys.argv[1:]
while True:
    try:
        channel = pika.BlockingConnection(pika.URLParameters(url)).channel()
        channel.basic_qos(prefetch_count=50)
        for method, _properties, body in channel.consume(queue):
            print(method.routing_key, body.decode(), flush=True)
            channel.basic_ack(method.delivery_tag)
    except (pika.exceptions.AMQPError, OSError):
        time.sleep(0.1)
