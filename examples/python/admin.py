"""Declares, inspects and deletes a queue."""

import trunkline

with trunkline.sync.connect("tcp://127.0.0.1:7400") as client:
    client.queues.declare(4002, {"maxDeliveries": 5}, name="emails")
    client.publish(4002, {"to": "alice"})
    print([message.body for message in client.queues.peek(4002, limit=10)])
    client.queues.delete(4002)
