"""Celery tasks that publish while they run. As a script, it starts the orders in a range."""

import os
import sys
import time

from celery import Celery

app = Celery("retrying_tasks", broker=os.environ["AMQP_URL"])
app.conf.task_acks_late = True
app.conf.worker_prefetch_multiplier = 2
app.conf.broker_connection_retry_on_startup = True
app.conf.broker_transport_options = {"confirm_publish": True}


def record(event, order):
    with open(os.environ["JOURNAL"], "a") as journal:
        journal.write(f"{event} {order}\n")


@app.task(bind=True, default_retry_delay=0)
def charge(self, order):
    record("started", order)
    time.sleep(0.4)
    if order % 2 == 0 and self.request.retries == 0:
        raise self.retry()
    ship.delay(order)


@app.task
def ship(order):
    record("shipped", order)


if __name__ == "__main__":
    for number in range(int(sys.argv[1]), int(sys.argv[2])):
        charge.delay(number)
