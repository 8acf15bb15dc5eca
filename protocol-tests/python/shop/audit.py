"""Reads all that the shop has stored, with new clients: audit.py BOOTSTRAP REGISTRIES AUTHORITY [SCHEMA_ID...]

TOPIC VALUE         a committed record; of an order only its number
schema ID TEXT      the answer of one of the registries
unreadable TEXT
"""

import sys
import time

from clients import REGISTRIES, options, order_number, registry, say
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.schema_registry.avro import AvroDeserializer

TOPICS = "orders", "ledger", "stock", "jobs"
PATIENCE_SECONDS = 60
OPTIONS = options("auditor") | {"group.id": "auditor", "enable.auto.commit": False, "error_cb": lambda _: None}


def end_offsets():
    """These include open transactions, since a commit is acknowledged before its markers are written."""
    consumer = Consumer(OPTIONS | {"isolation.level": "read_uncommitted"})
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            topics = consumer.list_topics(timeout=10).topics
            partitions = [TopicPartition(topic, it, -1) for topic in TOPICS for it in topics[topic].partitions]
            ends = consumer.offsets_for_times(partitions, 10)
            if errors := [it.error for it in ends if it.error]:
                raise KafkaException(errors[0])
            return {(it.topic, it.partition): it.offset for it in ends}
        except KafkaException:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def read_records():
    ends = end_offsets()
    deserializer = AvroDeserializer(registry("auditor"))
    consumer = Consumer(OPTIONS | {"enable.partition.eof": True, "auto.offset.reset": "error", "fetch.wait.max.ms": 50})
    consumer.assign([TopicPartition(*partition, OFFSET_BEGINNING) for partition in ends])
    last_progress = time.monotonic()
    while ends and time.monotonic() < last_progress + PATIENCE_SECONDS:
        message = consumer.poll(1)
        if message is None or (partition := (message.topic(), message.partition())) not in ends:
            continue
        error, offset = message.error(), message.offset()
        if error and error.code() != KafkaError._PARTITION_EOF:
            say("unreadable", partition, error)
            del ends[partition]
        elif error and offset >= ends[partition]:
            # Only the present end will do, since compaction may have replaced a record by a newer one.
            del ends[partition]
        elif not error:
            last_progress = time.monotonic()
            try:
                is_order = message.topic() == "orders"
                say(message.topic(), order_number(deserializer, message) if is_order else message.value().decode())
            except Exception as failure:  # noqa: BLE001
                say("unreadable", partition, "at", offset, repr(failure))
    for partition, end in ends.items():
        say("unreadable", partition, "does not reach", end)


def read_schemas():
    for url in REGISTRIES.split(","):
        client = registry("auditor", url)
        for number in sys.argv[4:]:
            try:
                say("schema", number, client.get_schema(int(number)).schema_str)
            except Exception as failure:  # noqa: BLE001
                say("unreadable schema", number, "at", url, repr(failure))


for read in read_records, read_schemas:
    try:
        read()
    except Exception as failure:  # noqa: BLE001
        say("unreadable", repr(failure))
