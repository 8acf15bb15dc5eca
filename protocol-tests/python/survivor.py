"""survivor.py BOOTSTRAP TOPIC: a group member and an idempotent producer that outlast resets of the cluster.

The producer writes each line of the standard input, and prints its offset.
"""

import sys
import threading

from confluent_kafka import Consumer, Producer

BOOTSTRAP, TOPIC = sys.argv[1:3]
OPTIONS = {"bootstrap.servers": BOOTSTRAP, "reconnect.backoff.ms": 5, "reconnect.backoff.max.ms": 20, "log_level": 0}


def consume():
    consumer = Consumer({**OPTIONS, "group.id": "survivors"})
    consumer.subscribe([TOPIC])
    while True:
        consumer.poll(1)


def report(error, message):
    print(message.value().decode(), error or message.offset())


threading.Thread(target=consume, daemon=True).start()
# Each reset removes the topic. By default, librdkafka waits for a missing topic only in its first 30 s.
producer = Producer({**OPTIONS, "enable.idempotence": True, "topic.metadata.propagation.max.ms": 1_800_000})
for line in sys.stdin:
    producer.produce(TOPIC, line.strip(), partition=0, on_delivery=report)
    producer.flush()
