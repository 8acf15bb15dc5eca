"""Group members that commit their positions all the time: committing_members.py BOOTSTRAP TOPIC GROUP.

Two members use librdkafka and one uses kafka-python, each in a thread of its own. The lines are those of member.py with
the number of the member as their first word.
"""

import sys
import threading

import confluent_kafka
import kafka

from member import EventPrinter, subscribe_kafka_python

BOOTSTRAP, TOPIC, GROUP = sys.argv[1:4]
SESSION_MS = 6000
COMMIT_INTERVAL_S = 0.2


class MemberEvents:
    """The events of one member."""

    def __init__(self, number, events):
        self.number = number
        self.events = events

    def on_partitions_assigned(self, partitions):
        self.events.member_event(self.number, "assigned", len(partitions))

    def on_partitions_revoked(self, partitions):
        self.events.member_event(self.number, "revoked", len(partitions))

    def committed(self):
        self.events.member_event(self.number, "committed")

    def commit_failed(self, error):
        self.events.member_event(self.number, "failed", repr(error))


class Listener(MemberEvents, kafka.ConsumerRebalanceListener):
    pass


def run_librdkafka(member):
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": BOOTSTRAP,
            "group.id": GROUP,
            "enable.auto.commit": False,
            "session.timeout.ms": SESSION_MS,
            "heartbeat.interval.ms": 500,
        }
    )
    consumer.subscribe(
        [TOPIC],
        on_assign=lambda _, partitions: member.on_partitions_assigned(partitions),
        on_revoke=lambda _, partitions: member.on_partitions_revoked(partitions),
    )
    while member.events.is_running():
        consumer.poll(COMMIT_INTERVAL_S)
        offsets = [confluent_kafka.TopicPartition(TOPIC, one.partition, 1) for one in consumer.assignment()]
        if not offsets:
            continue
        try:
            consumer.commit(offsets=offsets, asynchronous=False)
            member.committed()
        except confluent_kafka.KafkaException as error:
            member.commit_failed(error)
    consumer.close()


def run_kafka_python(member):
    consumer = kafka.KafkaConsumer(
        bootstrap_servers=BOOTSTRAP,
        group_id=GROUP,
        enable_auto_commit=False,
        session_timeout_ms=SESSION_MS,
        heartbeat_interval_ms=500,
    )
    subscribe_kafka_python(consumer, TOPIC, member)
    while member.events.is_running():
        consumer.poll(timeout_ms=int(COMMIT_INTERVAL_S * 1000))
        offsets = {partition: kafka.OffsetAndMetadata(1, "", -1) for partition in consumer.assignment()}
        if offsets:
            consumer.commit_async(offsets, callback=lambda _, result: report(member, result))
    consumer.close(autocommit=False)


def report(member, result):
    if isinstance(result, Exception):
        member.commit_failed(result)
    else:
        member.committed()


def main():
    events = EventPrinter()
    members = [(run_librdkafka, MemberEvents(0, events)), (run_librdkafka, MemberEvents(1, events))]
    members.append((run_kafka_python, Listener(2, events)))
    threads = [threading.Thread(target=run, args=[member]) for run, member in members]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


main()
