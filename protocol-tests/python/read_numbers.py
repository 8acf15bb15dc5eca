"""Prints the records of busy_producers.py: read_numbers.py BOOTSTRAP TOPIC...

Each record is a line `record TOPIC PARTITION OFFSET NUMBER`; NUMBER is -1 if the record is damaged.
"""

import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from limits import LIMIT_S
from numbered import PARTITIONS, number_of

BOOTSTRAP, TOPICS = sys.argv[1], sys.argv[2:]


def main():
    consumer = Consumer(
        {
            "bootstrap.servers": BOOTSTRAP,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 50,
        }
    )
    partitions = [(topic, partition) for topic in TOPICS for partition in range(PARTITIONS)]
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for topic, partition in partitions])
    ended = set()
    lines = []
    deadline = time.monotonic() + LIMIT_S
    while len(ended) < len(partitions):
        if time.monotonic() > deadline:
            sys.exit(f"only {sorted(ended)} were read to their end")
        for message in consumer.consume(1000, 0.2):
            topic, partition = message.topic(), message.partition()
            if message.error():
                if message.error().code() != KafkaError._PARTITION_EOF:
                    sys.exit(f"{topic}-{partition}: {message.error()}")
                ended.add((topic, partition))
                continue
            number = number_of(topic, partition, message.value())
            lines.append(f"record {topic} {partition} {message.offset()} {number}\n")
    consumer.close()
    sys.stdout.write("".join(lines))


main()
