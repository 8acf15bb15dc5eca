"""librdkafka: confluent_member.py BOOTSTRAP TOPIC GROUP [OPTION=VALUE...]; member.py describes its output."""

import sys

from confluent_kafka import Consumer, KafkaException, TopicPartition

import tls
from member import SESSION_TIMEOUT_MS, EventPrinter

BOOTSTRAP, TOPIC, GROUP, *OPTIONS = sys.argv[1:]


def main():
    events = EventPrinter()
    settings = {
        "bootstrap.servers": BOOTSTRAP,
        "group.id": GROUP,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "session.timeout.ms": SESSION_TIMEOUT_MS,
        "heartbeat.interval.ms": 500,
        # The broker restarts quickly.
        "reconnect.backoff.max.ms": 200,
        **tls.librdkafka(),
    }
    settings.update(option.split("=", 1) for option in OPTIONS)
    cooperative = settings.get("partition.assignment.strategy") == "cooperative-sticky"
    if settings.get("group.protocol") == "consumer":
        # The coordinator sets these timeouts.
        del settings["session.timeout.ms"], settings["heartbeat.interval.ms"]
        cooperative = True
    consumer = Consumer(settings)

    def assigned(_, partitions):
        events.assigned(one.partition for one in partitions)
        if cooperative:
            consumer.incremental_assign(partitions)
        else:
            consumer.assign(partitions)

    def revoked(_, partitions):
        events.revoked(one.partition for one in partitions)
        if cooperative:
            consumer.incremental_unassign(partitions)
        else:
            consumer.unassign()

    consumer.subscribe([TOPIC], on_assign=assigned, on_revoke=revoked, on_lost=revoked)
    while events.is_running():
        message = consumer.poll(0.1)
        if message is None or message.error():
            continue
        events.got(message.partition(), message.offset(), message.value())
        try:
            offset = TopicPartition(TOPIC, message.partition(), message.offset() + 1)
            consumer.commit(offsets=[offset], asynchronous=False)
            events.committed(message.partition(), message.offset() + 1)
        except KafkaException as error:
            events.note(f"a commit failed: {error}")
    consumer.close()
    events.note("closed")


main()
