"""librdkafka fetches the offset of the group g for t, and reads one record from there: first_record.py BOOTSTRAP"""

import sys

from confluent_kafka import Consumer, TopicPartition


def main(bootstrap: str) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "g", "enable.auto.commit": False})
    [committed] = consumer.committed([TopicPartition("t", 0)], timeout=60)
    consumer.assign([committed])
    print("has fetched the offset", committed.offset, flush=True)
    [record] = consumer.consume(1, timeout=60)
    print("starts at", record.offset(), flush=True)
    consumer.close()


main(sys.argv[1])
