"""Share consumers with librdkafka: share_consumers.py BOOTSTRAP

Each line of input, `GROUP TOPIC COUNT [OPTION=VALUE...]`, starts COUNT consumers. The value of a record says what a consumer
with explicit acknowledgements does with it; one with implicit acknowledgements only knows `hold`.

    release  releases its first delivery, and accepts the next
    poison   releases every delivery
    reject   rejects it
    renew    renews its lock three times, and accepts it; librdkafka has no renewal
    hold     never returns from its first delivery
    other    accepts it

The output has these lines:

    GROUP got CONSUMER OFFSET DELIVERY_COUNT
    GROUP accepted OFFSET       the broker has confirmed that the record is accepted
    GROUP renewed OFFSET        the same for a renewal
    GROUP error TEXT
"""

import itertools
import os
import sys
import threading
import time

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

WORK_SECONDS = 0.05


def report(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def outcome(message):
    value = message.value()
    if value == b"poison" or (value == b"release" and message.delivery_count() == 1):
        return AcknowledgeType.RELEASE
    return AcknowledgeType.REJECT if value == b"reject" else AcknowledgeType.ACCEPT


def consume(number, group, topic, options):
    consumer = ShareConsumer({"bootstrap.servers": sys.argv[1], "group.id": group, "log_level": 0, **options})
    is_explicit = options.get("share.acknowledgement.mode") == "explicit"

    def confirm(offsets, error):
        for offset in () if error else itertools.chain(*offsets.values()):
            report(group, "accepted", offset)

    if not is_explicit:
        consumer.set_acknowledgement_commit_callback(confirm)
    consumer.subscribe([topic])
    while True:
        try:
            messages = process(number, group, consumer.poll(1))
            if messages and is_explicit:
                acknowledge(consumer, group, messages)
        except KafkaException as error:
            report(group, "error", error)
            time.sleep(WORK_SECONDS)


def process(number, group, polled):
    messages = []
    for message in polled:
        if message.error():
            report(group, "error", message.error())
            continue
        report(group, "got", number, message.offset(), message.delivery_count())
        if message.value() == b"hold" and message.delivery_count() == 1:
            threading.Event().wait()
        messages.append(message)
    time.sleep(WORK_SECONDS if messages else 0)
    return messages


def acknowledge(consumer, group, messages):
    for message in messages:
        consumer.acknowledge(message, outcome(message))
    if list(consumer.commit_sync(5).values()) == [None]:
        for message in messages:
            if outcome(message) == AcknowledgeType.ACCEPT:
                report(group, "accepted", message.offset())


def main():
    numbers = itertools.count()
    for line in sys.stdin:
        group, topic, count, *pairs = line.split()
        options = dict(pair.split("=", 1) for pair in pairs)
        for _ in range(int(count)):
            threading.Thread(target=consume, args=(next(numbers), group, topic, options), daemon=True).start()
    os._exit(0)


main()
