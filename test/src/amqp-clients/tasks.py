"""A Celery application that defines tasks for a worker, and calls them when run as a script."""

import os
import sys

from celery import Celery
from kombu import Queue

app = Celery("tasks", broker=os.environ["AMQP_URL"], backend="rpc://")
app.conf.task_acks_late = True
app.conf.worker_prefetch_multiplier = 2
app.conf.broker_connection_retry_on_startup = True
app.conf.task_queues = [Queue("celery", queue_arguments={"x-queue-type": os.environ.get("QUEUE_TYPE", "classic")})]


@app.task
def add(one, other):
    return one + other


@app.task(bind=True, max_retries=2, default_retry_delay=0)
def third_time(self):
    if self.request.retries < 2:
        raise self.retry()
    return self.request.retries


if __name__ == "__main__":
    results = [add.delay(number, 1) for number in range(20)]
    assert [result.get(timeout=60) for result in results] == list(range(1, 21))
    assert add.apply_async((1, 2), countdown=1).get(timeout=60) == 3
    assert third_time.delay().get(timeout=60) == 2
    assert list(app.control.ping(timeout=5)), "no worker answers"
    print("celery", flush=True)
    sys.exit(0)
