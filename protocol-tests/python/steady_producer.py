"""Sends two records to each partition every 100 ms: steady_producer.py BOOTSTRAP TOPIC PARTITIONS

Values are the numbers from 0 on. After a line on standard input, each partition gets its last records, so that their
commits replace any that a rebalance has refused. Prints how many records were delivered; none may fail.
"""

import sys
import threading

from confluent_kafka import Producer

import tls
from limits import LIMIT_S

BOOTSTRAP, TOPIC, PARTITIONS = sys.argv[1], sys.argv[2], int(sys.argv[3])
stop = threading.Event()
failures = []


def listen():
    sys.stdin.readline()
    stop.set()


def delivered(error, _):
    if error is not None:
        failures.append(error)


threading.Thread(target=listen, daemon=True).start()
producer = Producer(
    {
        "bootstrap.servers": BOOTSTRAP,
        "enable.idempotence": True,
        "reconnect.backoff.max.ms": 200,
        **tls.librdkafka(),
    }
)
number = 0
is_last = False
while not is_last:
    is_last = stop.wait(0.1)
    for _ in range(2 * PARTITIONS):
        producer.produce(TOPIC, value=str(number), partition=number % PARTITIONS, on_delivery=delivered)
        number += 1
    producer.poll(0)
left = producer.flush(LIMIT_S)
assert left == 0 and not failures, (left, failures[:3])
print("delivered", number)
