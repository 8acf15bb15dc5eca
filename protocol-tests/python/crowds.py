"""Crowds of librdkafka clients: crowds.py BOOTSTRAP CROWD

Each crowd prints its delay in milliseconds. It fails for an error or a closed connection, and unless each record is
stored once. `create_topics` must run first. `large_record` only prints the error of a record of 35 MB.
"""

import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

import tls
from limits import LIMIT_S

errors = []
OPTIONS = {"bootstrap.servers": sys.argv[1], "error_cb": errors.append, **tls.librdkafka()}
NAMES = [f"one-of-many-{number}" for number in range(1000)]


def report(error, _message):
    errors.extend([error] if error else [])


def reader(topic, partitions, **options):
    consumer = Consumer(OPTIONS | {"group.id": "unused", "enable.auto.commit": False} | options)
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(partitions)])
    return consumer


def create_topics():
    admin = AdminClient(OPTIONS)
    topics = [NewTopic("quiet", 300), NewTopic("busy", 600), *map(NewTopic, NAMES), NewTopic("large")]
    for created in admin.create_topics(topics).values():
        created.result()
    producer = Producer(OPTIONS)
    producer.produce("large", b"first", on_delivery=report)
    assert producer.flush(LIMIT_S) == 0
    return 0


def large_producers():
    """Sends at a line of input, so that the disk can pause first."""
    producers = [Producer(OPTIONS) for _ in range(150)]
    for producer in producers:
        producer.list_topics("large", LIMIT_S)
    print("connected", flush=True)
    sys.stdin.readline()
    start = time.monotonic()
    for producer in producers:
        producer.produce("large", bytes(900_000), on_delivery=report)
    assert not any(producer.flush(LIMIT_S) for producer in producers)
    delay = time.monotonic() - start
    assert reader("large", 0).get_watermark_offsets(TopicPartition("large", 0), LIMIT_S) == (0, 151)
    return delay


def idle_consumers():
    """The median delay of the records of a busy consumer beside them."""
    idle = [reader("quiet", 300, **{"fetch.wait.max.ms": 5000}) for _ in range(120)]
    producer, busy, delays = Producer(OPTIONS), reader("busy", 600), []
    producer.produce("quiet", b"", partition=299, on_delivery=report)
    assert all(consumer.poll(LIMIT_S).error() is None for consumer in idle)
    for number in range(40):
        start = time.monotonic()
        producer.produce("busy", str(number), partition=number, on_delivery=report)
        assert int(busy.poll(LIMIT_S).value()) == number
        delays.append(time.monotonic() - start)
        time.sleep(0.1)
    assert all(consumer.poll(0) is None for consumer in idle)
    return statistics.median(delays)


def large_group():
    """The time until all members have partitions."""
    group = {"group.id": "large", "partition.assignment.strategy": "roundrobin", "fetch.wait.max.ms": 5000}
    members = [Consumer(OPTIONS | group) for _ in range(40)]
    start = time.monotonic()
    for member in members:
        member.subscribe(NAMES)
    while not all(member.assignment() for member in members):
        assert all(member.poll(0.002) is None for member in members) and time.monotonic() < start + LIMIT_S
    return time.monotonic() - start


def descriptions():
    def describe(admin):
        resources = [ConfigResource("topic", name) for name in NAMES]
        assert all(it.result() for it in admin.describe_configs(resources).values())
        admin.poll(0)

    admins, start = [AdminClient(OPTIONS) for _ in range(8)], time.monotonic()
    list(ThreadPoolExecutor(len(admins)).map(describe, admins))
    return time.monotonic() - start


if sys.argv[2] == "large_record":
    client = Producer(OPTIONS | {"message.max.bytes": 90_000_000})
    client.produce("t", bytes(35_000_000), on_delivery=report)
    client.flush(LIMIT_S)
    print(*(error.name() for error in errors), flush=True)
else:
    crowds = create_topics, large_producers, idle_consumers, large_group, descriptions
    seconds = {crowd.__name__: crowd for crowd in crowds}[sys.argv[2]]()
    assert not errors, errors
    print("delay", round(1000 * seconds), flush=True)
