"""Records of every kind, and all that a client sees of them: varied_records.py BOOTSTRAP TASK...

- `write` creates topics with records of each codec, with transactions, and with a raised start.
- `rewritten` adds those whose records the broker changes, and ends when the compacted one is compacted.
- `old-formats` adds topics in the message formats before Kafka 0.11.
- `groups` commits offsets, and lets the user `reader` read all topics and groups.
- `more` appends to each topic, and moves the groups.
- `dump` prints the bounds of all partitions, their records at both isolation levels, and the offsets of the groups.
"""

import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from limits import LIMIT_S

BOOTSTRAP = sys.argv[1]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
GROUPS = ["billing", "shipping"]
HEADERS = [("h", b"1"), ("h", None), ("empty", b""), ("bytes", b"\xff\x00")]
KEYS = 7
START = int(time.time() * 1000) - 3_600_000

admin = AdminClient({"bootstrap.servers": BOOTSTRAP})


def write():
    create("codecs", partitions=len(CODECS))
    for partition, codec in enumerate(CODECS):
        write_batches("codecs", codec, partition=partition, headers=HEADERS)
    create("transactions")
    write_transactions()
    create("trimmed")
    write_batches("trimmed", "gzip")
    # The new start is within a batch.
    wait_for(admin.delete_records([TopicPartition("trimmed", 0, 13)]))


def rewritten():
    create("append-time", {"message.timestamp.type": "LogAppendTime"})
    write_batches("append-time", "lz4")
    # Barnabas has no segments that are so small.
    create("compacted", {"cleanup.policy": "compact", "segment.bytes": "1000", "min.cleanable.dirty.ratio": "0"})
    write_compacted()


def groups():
    commit(14)
    allow_reading()


def old_formats():
    for topic, config in {
        "format-0.9": {"message.format.version": "0.9.0"},
        "format-0.10": {"message.format.version": "0.10.2"},
        "format-0.10-append-time": {"message.format.version": "0.10.2", "message.timestamp.type": "LogAppendTime"},
    }.items():
        create(topic, config)
        # These formats have neither headers nor zstd.
        for codec in CODECS[:-1]:
            write_batches(topic, codec)


def more():
    writer = producer()
    for partition in partitions():
        writer.produce(partition.topic, b"more", b"more", partition.partition)
    flush(writer)
    commit(20)


def dump():
    reader = consumer(GROUPS[0])
    for partition in partitions():
        print("bounds", partition.topic, partition.partition, reader.get_watermark_offsets(partition, LIMIT_S))
    reader.close()
    for isolation in ["read_uncommitted", "read_committed"]:
        for it in read(partitions(), isolation):
            # A record without a timestamp has 0 in the oldest format, and -1 in the others.
            at = it.timestamp() if it.timestamp()[1] > 0 else None
            print(isolation, it.topic(), it.partition(), it.offset(), at, it.key(), it.value(), it.headers())
    for group in GROUPS:
        reader = consumer(group)
        for it in reader.committed(partitions(), LIMIT_S):
            if it.offset >= 0:
                print("group", group, it.topic, it.partition, it.offset, it.metadata)
        reader.close()


def create(topic, config=None, partitions=1):
    wait_for(admin.create_topics([NewTopic(topic, partitions, 1, config=config or {})]))


def write_batches(topic, codec, partition=0, headers=None):
    writer = producer(compression_type=codec)
    for batch in range(3):
        for n in range(10):
            key = [None, b"", f"key {n}".encode()][n % 3]
            value = [f"{codec} {batch} {n} ".encode() * 9, None, b"", b"\x00\xff"][n % 4]
            # Timestamps also go back within a batch.
            at = START + batch * 1000 + n * 7 % 10
            writer.produce(topic, value, key, partition, timestamp=at, headers=headers if n % 2 else None)
        flush(writer)


def write_transactions():
    """The transactions of two producers overlap."""
    writers = {name: producer(transactional_id=name) for name in ["ann", "bob"]}
    for writer in writers.values():
        writer.init_transactions(LIMIT_S)
    for aborting in ["ann", None, "bob", "ann"]:
        for name, writer in writers.items():
            writer.begin_transaction()
            for _ in range(3):
                writer.produce("transactions", "aborted" if name == aborting else "committed", name)
            flush(writer)
        for name, writer in writers.items():
            end = writer.abort_transaction if name == aborting else writer.commit_transaction
            end(LIMIT_S)


def write_compacted():
    writer = producer()
    for batch in range(6):
        for n in range(batch * 5, batch * 5 + 5):
            writer.produce("compacted", None if n == 27 else f"value {n} " * 9, f"key {n % KEYS}")
        flush(writer)
    # This record fills a segment of its own, so that all earlier ones can be compacted.
    writer.produce("compacted", "x" * 900, "last")
    flush(writer)
    deadline = time.monotonic() + LIMIT_S
    while len(read([TopicPartition("compacted", 0, OFFSET_BEGINNING)], "read_committed")) > KEYS + 1:
        assert time.monotonic() < deadline, "the topic is not compacted"


def commit(offset):
    for number, group in enumerate(GROUPS):
        member = consumer(group)
        wanted = [("codecs", 1), ("transactions", 0), ("compacted", 0), ("trimmed", 0)]
        offsets = [TopicPartition(topic, index, offset + number, f"of {group}") for topic, index in wanted]
        member.commit(offsets=offsets, asynchronous=False)
        member.close()


def allow_reading():
    rights = [
        (ResourceType.TOPIC, AclOperation.READ),
        (ResourceType.TOPIC, AclOperation.DESCRIBE_CONFIGS),
        (ResourceType.GROUP, AclOperation.DESCRIBE),
    ]
    literal, allow = ResourcePatternType.LITERAL, AclPermissionType.ALLOW
    wait_for(admin.create_acls([AclBinding(kind, "*", literal, "User:reader", "*", it, allow) for kind, it in rights]))


def partitions():
    topics = sorted(admin.list_topics(timeout=LIMIT_S).topics.items())
    return [
        TopicPartition(name, index, OFFSET_BEGINNING)
        for name, topic in topics
        if not name.startswith("_")
        for index in sorted(topic.partitions)
    ]


def read(wanted, isolation):
    reader = consumer(GROUPS[0], isolation)
    reader.assign(wanted)
    unfinished = {(it.topic, it.partition) for it in wanted}
    messages = []
    while unfinished:
        message = reader.poll(LIMIT_S)
        assert message is not None, f"no end of {unfinished}"
        if message.error():
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
            unfinished.discard((message.topic(), message.partition()))
        else:
            messages.append(message)
    reader.close()
    return sorted(messages, key=lambda it: (it.topic(), it.partition()))


def producer(**settings):
    settings = {"linger.ms": 1000, "bootstrap.servers": BOOTSTRAP, **settings}
    return Producer({name.replace("_", "."): value for name, value in settings.items()})


def flush(writer):
    assert writer.flush(LIMIT_S) == 0


def consumer(group, isolation="read_committed"):
    return Consumer(
        {
            "bootstrap.servers": BOOTSTRAP,
            "group.id": group,
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "check.crcs": True,
            "isolation.level": isolation,
            "fetch.wait.max.ms": 20,
        }
    )


def wait_for(futures):
    for future in futures.values():
        future.result(LIMIT_S)


TASKS = {
    "write": write,
    "rewritten": rewritten,
    "old-formats": old_formats,
    "groups": groups,
    "more": more,
    "dump": dump,
}
for task in sys.argv[2:]:
    TASKS[task]()
