"""kafka-python: kafka_python_member.py BOOTSTRAP TOPIC GROUP; member.py describes its output."""

import sys

from kafka import ConsumerRebalanceListener, KafkaConsumer, OffsetAndMetadata
from kafka.errors import KafkaError

import tls
from member import SESSION_TIMEOUT_MS, EventPrinter, subscribe_kafka_python

BOOTSTRAP, TOPIC, GROUP = sys.argv[1:4]


class Listener(ConsumerRebalanceListener):
    def __init__(self, events):
        self.events = events
        self.has_new_assignment = False

    def on_partitions_assigned(self, assigned):
        self.has_new_assignment = True
        self.events.assigned(one.partition for one in assigned)

    def on_partitions_revoked(self, revoked):
        self.events.revoked(one.partition for one in revoked)


def seek_to_committed(consumer):
    """Avoids a bug of kafka-python 3.0.13, which drops an assignment that arrives between two polls.

    It then keeps its position in a partition that another member has read in the meantime.
    """
    for partition in consumer.assignment():
        consumer.seek(partition, consumer.committed(partition) or 0)


def main():
    events = EventPrinter()
    consumer = KafkaConsumer(
        bootstrap_servers=BOOTSTRAP,
        **tls.kafka_python(),
        group_id=GROUP,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        session_timeout_ms=SESSION_TIMEOUT_MS,
        heartbeat_interval_ms=500,
        max_poll_records=20,
    )
    listener = Listener(events)
    subscribe_kafka_python(consumer, TOPIC, listener)
    while events.is_running():
        polled = consumer.poll(timeout_ms=100)
        if listener.has_new_assignment:
            listener.has_new_assignment = False
            seek_to_committed(consumer)
            continue
        for partition, records in polled.items():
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
