"""Writes 1,000 records a second until it is killed: known_load.py BOOTSTRAP TOPIC

A record has 1,000 bytes in its key, value and header. Half of these are random, so it compresses to about 2:1. Of the
four partitions, partition 2 gets 70 %. The group `stuck` has committed offset 0 of this partition.
"""

import itertools
import os
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition

BOOTSTRAP, TOPIC = sys.argv[1:3]
PARTITIONS = [0, 1, 3] + [2] * 7

consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "stuck"})
consumer.commit(offsets=[TopicPartition(TOPIC, 2, 0)], asynchronous=False)
consumer.close()

producer = Producer({"bootstrap.servers": BOOTSTRAP, "compression.type": "zstd", "linger.ms": 1000})
started = time.monotonic()
for step in itertools.count():
    for partition in PARTITIONS * 5:
        value = os.urandom(500) + bytes(480)
        producer.produce(TOPIC, key=bytes(10), value=value, headers={"trace": b"12345"}, partition=partition)
    producer.flush()
    if step == 0:
        print("writing")
        started = time.monotonic()
    time.sleep(max(0, started + (step + 1) * 0.05 - time.monotonic()))
