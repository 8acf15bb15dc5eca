"""Writes to topics while they are created on broker 3, and compares the logs with the delivery reports."""

import sys
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

RECORDS = 30


def main(bootstrap: str, count: int) -> None:
    """Creates that many topics."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    producer = Producer(
        {"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 0, "allow.auto.create.topics": False}
    )
    delivered: dict[str | None, list[bytes | None]] = {}

    def report(error: KafkaError | None, record: Message) -> None:
        assert error is None, error
        delivered.setdefault(record.topic(), []).append(record.value())

    topics = [f"t{number}" for number in range(count)]
    for topic in topics:
        admin.create_topics([NewTopic(topic, 1, replica_assignment=[[3, 1, 2]])])[topic].result()
        for number in range(RECORDS):
            producer.produce(topic, b"%d" % number, partition=0, on_delivery=report)
            time.sleep(0.001)
    assert producer.flush(120) == 0, "the producer stalls"

    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "g", "enable.auto.commit": False})
    partitions = [TopicPartition(topic, 0, 0) for topic in topics]
    left = sum(consumer.get_watermark_offsets(partition, 60)[1] for partition in partitions)
    consumer.assign(partitions)
    stored: dict[str | None, list[bytes | None]] = {}
    for record in consumer.consume(left, 120):
        stored.setdefault(record.topic(), []).append(record.value())
    for topic in topics:
        assert len(delivered[topic]) == RECORDS
        assert stored[topic] == delivered[topic], f"{topic} has {stored[topic]}"


main(sys.argv[1], int(sys.argv[2]))
