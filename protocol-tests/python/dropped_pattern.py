"""librdkafka subscribes to a pattern and a topic, and then only to the topic: dropped_pattern.py BOOTSTRAP"""

import sys
import time

from confluent_kafka import Consumer

LIMIT_SECONDS = 30


def wait_for_topics(consumer: Consumer, expected: set[str]) -> None:
    deadline = time.monotonic() + LIMIT_SECONDS
    while (owned := {partition.topic for partition in consumer.assignment()}) != expected:
        assert time.monotonic() < deadline, f"the member owns {owned} instead of {expected}"
        consumer.poll(0.1)


def main(bootstrap: str) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "g", "group.protocol": "consumer"})
    consumer.subscribe(["^match.*", "plain"])
    wait_for_topics(consumer, {"matching", "plain"})
    consumer.subscribe(["plain"])
    wait_for_topics(consumer, {"plain"})
    consumer.close()


main(sys.argv[1])
