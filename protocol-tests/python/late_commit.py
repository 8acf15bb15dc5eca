"""A member of the group g reads 15 records of t, and commits the last three only when it gets a line.

Arguments: BOOTSTRAP classic|consumer
"""

import sys

from confluent_kafka import Consumer, TopicPartition


def commit(consumer: Consumer, offset: int) -> None:
    """Commits without a leader epoch."""
    consumer.commit(offsets=[TopicPartition("t", 0, offset)], asynchronous=False)


def main(bootstrap: str, protocol: str) -> None:
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "g",
            "group.protocol": protocol,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe(["t"])
    assert len(consumer.consume(15, timeout=60)) == 15
    commit(consumer, 12)
    print("has read 15 and committed 12", flush=True)
    sys.stdin.readline()
    commit(consumer, 15)
    consumer.close()


main(sys.argv[1], sys.argv[2])
