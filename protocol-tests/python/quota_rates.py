"""Writes or reads as fast as the broker allows: quota_rates.py BOOTSTRAP produce|consume TOPIC CLIENT_ID CLIENTS

Each of the clients has a connection of its own. Prints the seconds since the start and the bytes of all values so far,
four times a second, until it is killed.
"""

import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

BOOTSTRAP, ACTION, TOPIC, CLIENT_ID, CLIENTS = sys.argv[1:6]
OPTIONS = {"bootstrap.servers": BOOTSTRAP, "client.id": CLIENT_ID}
VALUE = bytes(4000)
UNSENT_MAX = max(4, 64 // int(CLIENTS))
total = 0


def count(error, message):
    global total
    assert error is None, error
    total += len(message)


def new_consumer():
    # A response ends with the beginning of a batch, which counts for the quota. This size keeps that part small.
    options = {"group.id": CLIENT_ID, "enable.auto.commit": False, "max.partition.fetch.bytes": 65_000}
    consumer = Consumer({**OPTIONS, **options})
    consumer.assign([TopicPartition(TOPIC, 0, OFFSET_BEGINNING)])
    return consumer


def produce(producer):
    producer.poll(0)
    for _ in range(UNSENT_MAX - len(producer)):
        producer.produce(TOPIC, VALUE, partition=0, on_delivery=count)


def consume(consumer):
    for message in consumer.consume(1000, 0):
        count(message.error(), message)


clients = [Producer(OPTIONS) if ACTION == "produce" else new_consumer() for _ in range(int(CLIENTS))]
step = produce if ACTION == "produce" else consume
start = printed = time.monotonic()
while True:
    for client in clients:
        step(client)
    now = time.monotonic()
    if now - printed >= 0.25:
        printed = now
        print("total", now - start, total, flush=True)
    time.sleep(0.02)
