"""Clients of librdkafka whose effect on the metrics is known: monitored_clients.py BOOTSTRAP ROLE TOPIC ARGUMENT...

A role is a function below. Those with an endless loop run until they are killed.
"""

import os
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition

from limits import LIMIT_S

BOOTSTRAP, ROLE, TOPIC, *ARGUMENTS = sys.argv[1:]
VALUE = b"x" * 1000
DAY_MS = 86_400_000


def write(first_ms, step_ms, *counts):
    """Writes so many records to each partition, with timestamps that increase in steps."""
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
    for partition, count in enumerate(counts):
        for offset in range(int(count)):
            producer.produce(TOPIC, VALUE, partition=partition, timestamp=int(first_ms) + offset * int(step_ms))
    assert producer.flush(LIMIT_S) == 0


def transactional_producer(name):
    settings = {"transactional.id": f"{TOPIC}-{name}", "transaction.timeout.ms": 600_000}
    producer = Producer({"bootstrap.servers": BOOTSTRAP, **settings})
    producer.init_transactions(60)
    return producer


def begin_with_old_record(producer):
    producer.begin_transaction()
    producer.produce(TOPIC, VALUE, partition=0, timestamp=int(time.time() * 1000) - DAY_MS)
    assert producer.flush(LIMIT_S) == 0


def transactions(count=None):
    """Commits transactions with old timestamps, as a job does that processes past events. Without a count, two
    producers overlap, so that a transaction is always open."""
    first = transactional_producer("first")
    if count:
        for _ in range(int(count)):
            begin_with_old_record(first)
            first.commit_transaction(60)
        return
    second = transactional_producer("second")
    begin_with_old_record(first)
    while True:
        begin_with_old_record(second)
        time.sleep(0.5)
        first.commit_transaction(60)
        first, second = second, first


def crash_in_transaction():
    producer = transactional_producer("crashing")
    begin_with_old_record(producer)
    os._exit(0)


def commit(group, *offsets):
    """Commits each PARTITION=OFFSET without joining the group."""
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": group})
    offsets = [TopicPartition(TOPIC, *map(int, offset.split("="))) for offset in offsets]
    consumer.commit(offsets=offsets, asynchronous=False)


def join(group):
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    # A batch that the limit cuts off would be sent, and counted, again with the next fetch.
    settings["max.partition.fetch.bytes"] = 10_000_000
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "heartbeat.interval.ms": 200, **settings})
    consumer.subscribe([TOPIC])
    return consumer


def read_and_commit(group, count):
    """Commits the offset after the last record, which stays before a transaction marker."""
    consumer, last = join(group), {}
    for _ in range(int(count)):
        message = consumer.poll(60)
        assert message and not message.error(), message and message.error()
        last[message.partition()] = message
    for message in last.values():
        consumer.commit(message, asynchronous=False)
    print("committed")
    return consumer


def leave_after(group, count):
    read_and_commit(group, count).close()


def stay_after(group, count):
    """Remains a member after so many records, but commits no further ones."""
    consumer = read_and_commit(group, count)
    while True:
        consumer.poll(0.1)


def come_and_go(group):
    """Joins and leaves again and again, as a member that keeps crashing."""
    while True:
        consumer = join(group)
        for _ in range(10):
            consumer.poll(0.1)
        consumer.close()


ROLES = (write, transactions, crash_in_transaction, commit, leave_after, stay_after, come_and_go)
{role.__name__: role for role in ROLES}[ROLE](*ARGUMENTS)
