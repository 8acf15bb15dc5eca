"""Writes everything that a broker can store, for scripts/release-folder, and prints what clients read.

release_folder.py BOOTSTRAP write            writes topics and records before a clean stop
release_folder.py BOOTSTRAP finish PID       adds records and group members, prints everything, kills the broker
release_folder.py BOOTSTRAP read             prints everything
"""

import os
import signal
import sys
import time
import zlib

from confluent_kafka import (
    OFFSET_BEGINNING,
    TIMESTAMP_LOG_APPEND_TIME,
    Consumer,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic, OffsetSpec
from kafka.admin import KafkaAdminClient

from limits import LIMIT_S
from story import CODECS, FIRST_TIME, records
from wire import Connection, batch, record

BOOTSTRAP, TASK = sys.argv[1:3]
CLIENT = {"bootstrap.servers": BOOTSTRAP}
admin = AdminClient(CLIENT)

HOUR = 3_600_000
# The year 2096. Producer ids expire a day after the timestamp of their last batch.
FAR = 4_000_000_000_000

TOPICS = {
    **{codec: {} for codec in CODECS},
    "append-time": {"message.timestamp.type": "LogAppendTime"},
    # Segments end by time, since their minimum size is a megabyte.
    "compacted": {
        "cleanup.policy": "compact",
        "segment.ms": str(HOUR),
        "min.cleanable.dirty.ratio": "0.01",
        "delete.retention.ms": str(FAR),
    },
    "trimmed": {"segment.ms": str(HOUR)},
    "idempotent": {"message.timestamp.after.max.ms": str(2 * FAR)},
    "deleted": {},
}
# A group for each protocol, and the topic that its member reads.
MEMBERS = {"classic": "gzip", "consumer": "zstd"}


def wait_for(futures):
    for future in futures.values():
        future.result(20)


def send(topic, rows, codec="none", idempotent=False):
    settings = {"compression.type": codec, "enable.idempotence": idempotent, "batch.num.messages": 5, "linger.ms": 50}
    producer = Producer(CLIENT | settings)
    for key, value, headers, timestamp in rows:
        producer.produce(topic, value, key, 0, headers=headers, timestamp=timestamp)
    if producer.flush(LIMIT_S):
        sys.exit(f"{topic}: not everything was delivered")


def story_records(topic):
    return [(key, value, [header, ("none", None)], at) for key, value, header, at in records(topic)]


def keyed(first, count, value=b"%d"):
    """Returns records with four different keys and timestamps an hour apart."""
    return [
        (b"key %d" % (number % 4), value and value % number, [], FIRST_TIME + number * HOUR)
        for number in range(first, first + count)
    ]


def write():
    wait_for(admin.create_topics([NewTopic(name, 1, 1, config=config) for name, config in TOPICS.items()]))
    wait_for(admin.create_partitions([NewPartitions("append-time", 3)]))
    for codec in CODECS:
        send(codec, story_records(codec), codec, idempotent=True)
    send("append-time", story_records("append-time"), "lz4")
    send("deleted", story_records("deleted"))
    send("compacted", [*keyed(0, 18), *keyed(18, 1, None), *keyed(19, 3)])
    send("trimmed", keyed(0, 20))
    Consumer(CLIENT | {"group.id": "alone"}).commit(offsets=[TopicPartition("lz4", 0, 7)], asynchronous=False)
    wait_for(admin.delete_records([TopicPartition("trimmed", 0, 7)]))
    # Compaction removes the first record.
    while read([TopicPartition("compacted", 0)])[0].offset() == 0:
        time.sleep(0.1)


def finish(pid):
    for codec in CODECS:
        send(codec, story_records(codec)[:5], codec)
    send("compacted", [*keyed(22, 1), *keyed(23, 1, None)])
    send_again("idempotent")
    wait_for(admin.delete_topics(["deleted"]))
    members = [member(protocol, topic) for protocol, topic in MEMBERS.items()]
    print_all()
    sys.stdout.flush()
    os.kill(pid, signal.SIGKILL)
    # Exit without closing the consumers, so that no member leaves its group.
    del members
    os._exit(0)


def member(protocol, topic):
    """Starts a group member that reads and commits ten records and stays in its group."""
    settings = {"group.id": protocol, "group.protocol": protocol, "client.id": f"member of {protocol}"}
    if protocol == "classic":
        settings |= {"session.timeout.ms": HOUR // 2, "max.poll.interval.ms": HOUR}
    consumer = Consumer(CLIENT | settings | {"auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe([topic])
    got = []
    while len(got) < 10:
        got += consumer.consume(10 - len(got), 1)
    consumer.commit(offsets=[TopicPartition(topic, 0, 10, "ten are read")], asynchronous=False)
    return consumer


def send_again(topic):
    """Sends the same batch of an idempotent producer again, which returns the first offset each time."""
    one = batch([record(b"once")], first_time=FAR, producer=(0, 0, 0))
    return Connection(BOOTSTRAP).produce(topic, one)[:2]


def print_all():
    print("cluster", admin.describe_cluster().result().cluster_id)
    topics = admin.list_topics(timeout=LIMIT_S).topics
    described = admin.describe_topics(TopicCollection(sorted(topics)))
    for name, future in described.items():
        topic = future.result()
        print("topic", name, topic.topic_id, f"internal={topic.is_internal}", f"partitions={len(topic.partitions)}")
    resources = [(ConfigResource.Type.TOPIC, name) for name in sorted(topics)]
    resources += [(ConfigResource.Type.BROKER, "1"), (ConfigResource.Type.GROUP, "consumer")]
    for kind, name in resources:
        resource = ConfigResource(kind, name)
        for entry in admin.describe_configs([resource])[resource].result().values():
            # Omit defaults and options from the configuration file.
            if entry.source not in (4, 5):
                print("option", kind.name.lower(), name, f"{entry.name}={entry.value}", f"source={entry.source}")
    # Coordinators write to internal topics whenever they start.
    shown = [topic.result() for name, topic in described.items() if not name.startswith("__")]
    print_records([TopicPartition(topic.name, partition.id) for topic in shown for partition in topic.partitions])
    print("sent again", *send_again("idempotent"))
    for group in [*MEMBERS, "alone"]:
        print_group(group)


def print_records(partitions):
    for what, spec in {"start": OffsetSpec.earliest(), "end": OffsetSpec.latest()}.items():
        for at, future in admin.list_offsets({at: spec for at in partitions}).items():
            print(what, at.topic, at.partition, future.result().offset)
    for message in read(partitions):
        kind, timestamp = message.timestamp()
        kind = "appended" if kind == TIMESTAMP_LOG_APPEND_TIME else "created"
        place = f"{message.topic()} {message.partition()} {message.offset()} epoch={message.leader_epoch()}"
        print("record", place, f"{kind}={timestamp}", message.key(), short(message.value()), message.headers())


def short(value):
    """Replaces a long value by its length and checksum."""
    return value if value is None or len(value) < 40 else f"{len(value)} bytes, CRC {zlib.crc32(value):08x}"


def read(partitions):
    """Returns all records in the order of topics, partitions and offsets."""
    consumer = Consumer(CLIENT | {"group.id": "unused", "enable.partition.eof": True, "check.crcs": True})
    consumer.assign([TopicPartition(at.topic, at.partition, OFFSET_BEGINNING) for at in partitions])
    messages, ended = [], 0
    while ended < len(partitions):
        message = consumer.poll(20)
        if message is None:
            sys.exit(f"{ended} of {len(partitions)} partitions have an end")
        if message.error():
            ended += 1
        else:
            messages.append(message)
    consumer.close()
    return sorted(messages, key=lambda it: (it.topic(), it.partition(), it.offset()))


def print_group(group):
    found = admin.describe_consumer_groups([group])[group].result()
    print("group", group, found.state.name, found.type.name, found.partition_assignor)
    for one in found.members:
        assigned = [(at.topic, at.partition) for at in one.assignment.topic_partitions]
        print("member", group, one.member_id, one.client_id, assigned)
    # confluent-kafka returns metadata with bytes beyond its end, so use kafka-python.
    for at, one in KafkaAdminClient(bootstrap_servers=BOOTSTRAP).list_group_offsets(group)[group].items():
        print("committed", group, at.topic, at.partition, one.offset, one.leader_epoch, repr(one.metadata))


if TASK == "write":
    write()
elif TASK == "finish":
    finish(int(sys.argv[3]))
else:
    print_all()
