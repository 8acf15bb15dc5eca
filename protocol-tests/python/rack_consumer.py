"""A consumer in a rack with librdkafka, which prints the offset of each record: rack_consumer.py BOOTSTRAP TOPIC RACK"""

import sys

from confluent_kafka import Consumer, TopicPartition

BOOTSTRAP, TOPIC, RACK = sys.argv[1:]

consumer = Consumer(
    {"bootstrap.servers": BOOTSTRAP, "client.rack": RACK, "group.id": TOPIC, "enable.auto.commit": False}
)
consumer.assign([TopicPartition(TOPIC, 0, 0)])
while True:
    message = consumer.poll(1)
    if message is not None:
        print(f"error {message.error()}" if message.error() else f"Offset:{message.offset()}")
