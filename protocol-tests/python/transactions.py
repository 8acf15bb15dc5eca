"""Transactions with librdkafka: transactions.py BOOTSTRAP NAME

NAME is the topic, the group and the transactional id. The programs for other clients take the same steps:

1. A producer commits "committed", aborts "aborted" and leaves "fenced" open.
2. Its successor commits "successor", and the first producer can no longer commit.
3. Another producer leaves "late" open, and the successor commits "last".
4. A consumer gets the committed records once "late" has timed out, whose producer can no longer commit.
5. A transaction commits offset 1 for the group, and one with a later offset is aborted.
"""

import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from limits import LIMIT_S

BOOTSTRAP, NAME = sys.argv[1:]


def start(transactional_id, timeout_ms=60_000):
    producer = Producer(
        {"bootstrap.servers": BOOTSTRAP, "transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms}
    )
    producer.list_topics(NAME)
    producer.init_transactions(60)
    return producer


def begin(producer, value):
    producer.begin_transaction()
    producer.produce(NAME, value, partition=0)
    assert producer.flush(LIMIT_S) == 0
    return producer


def expect_fenced(producer):
    try:
        producer.commit_transaction(60)
    except KafkaException as error:
        assert error.args[0].name() == "_FENCED", error
    else:
        sys.exit("a fenced producer has committed")


def main():
    zombie = start(NAME)
    begin(zombie, "committed").commit_transaction()
    begin(zombie, "aborted").abort_transaction()
    begin(zombie, "fenced")
    successor = start(NAME)
    begin(successor, "successor").commit_transaction()
    expect_fenced(zombie)

    slow = begin(start(f"{NAME}-slow", 5000), "late")
    begin(successor, "last").commit_transaction()
    consumer = Consumer(
        {"bootstrap.servers": BOOTSTRAP, "group.id": NAME, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    )
    consumer.subscribe([NAME])
    values = [message.value() for message in consumer.consume(3, 60)]
    assert values == [b"committed", b"successor", b"last"], values
    expect_fenced(slow)

    for offset, end in [(1, successor.commit_transaction), (2, successor.abort_transaction)]:
        successor.begin_transaction()
        successor.send_offsets_to_transaction([TopicPartition(NAME, 0, offset)], consumer.consumer_group_metadata())
        end()
    consumer.close()


main()
