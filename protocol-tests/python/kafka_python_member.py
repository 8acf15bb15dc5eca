"""kafka-python: kafka_python_member.py BOOTSTRAP TOPIC GROUP; member.py describes its output."""

import sys

from kafka import ConsumerRebalanceListener, KafkaConsumer, OffsetAndMetadata
from kafka.errors import KafkaError

import tls
from member import EventPrinter, subscribe_kafka_python

BOOTSTRAP, TOPIC, GROUP = sys.argv[1:4]


class Listener(ConsumerRebalanceListener):
    def __init__(self, events):
        self.events = events

    def on_partitions_assigned(self, assigned):
        self.events.assigned(one.partition for one in assigned)

    def on_partitions_revoked(self, revoked):
        self.events.revoked(one.partition for one in revoked)


def main():
    events = EventPrinter()
    consumer = KafkaConsumer(
        bootstrap_servers=BOOTSTRAP,
        **tls.kafka_python(),
        group_id=GROUP,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        session_timeout_ms=6000,
        heartbeat_interval_ms=500,
        max_poll_records=20,
    )
    subscribe_kafka_python(consumer, TOPIC, Listener(events))
    while events.is_running():
        for partition, records in consumer.poll(timeout_ms=100).items():
            for record in records:
                events.got(partition.partition, record.offset, record.value)
            end = records[-1].offset + 1
            try:
                consumer.commit({partition: OffsetAndMetadata(end, "", -1)})
                events.committed(partition.partition, end)
            except KafkaError as error:
                events.note(f"a commit failed: {error}")
    consumer.close()
    events.note("closed")


main()
