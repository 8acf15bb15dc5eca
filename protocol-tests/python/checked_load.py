"""A producer and a group of two consumers with librdkafka: checked_load.py BOOTSTRAP TOPIC PARTITIONS

src/checked_load.rs describes the load and its output.
"""

import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, Producer

BOOTSTRAP, TOPIC, PARTITIONS = sys.argv[1:]
output = threading.Lock()


def say(*words):
    with output:
        sys.stdout.write(" ".join(map(str, words)) + "\n")


def report(event, error, message):
    if error is None:
        say(event, message.partition(), message.offset(), message.value().decode())
    else:
        say("error", error)


def on_client_error(error: KafkaError):
    # The other errors are notices, such as of a closed connection, from which the library recovers.
    if error.fatal():
        say("error", error)


COMMON = {
    "bootstrap.servers": BOOTSTRAP,
    "reconnect.backoff.max.ms": 500,
    "socket.timeout.ms": 5000,
    "socket.connection.setup.timeout.ms": 3000,
    "topic.metadata.refresh.interval.ms": 3000,
    "error_cb": on_client_error,
}


def consume():
    group = {
        "group.id": TOPIC,
        "auto.offset.reset": "earliest",
        "auto.commit.interval.ms": 500,
        "session.timeout.ms": 10000,
        "heartbeat.interval.ms": 500,
    }
    consumer = Consumer(COMMON | group)
    consumer.subscribe([TOPIC])
    while True:
        message = consumer.poll(1)
        if message is not None:
            report("got", message.error(), message)


def main():
    for _ in range(2):
        threading.Thread(target=consume).start()
    listener = threading.Thread(target=sys.stdin.readline)
    listener.start()
    producer = Producer(COMMON | {"enable.idempotence": True, "acks": "all", "request.timeout.ms": 3000})
    number = 0
    while listener.is_alive():
        for _ in range(15):
            partition = number % int(PARTITIONS)
            producer.produce(TOPIC, str(number), partition=partition, on_delivery=lambda *of: report("acked", *of))
            number += 1
        producer.poll(0)
        time.sleep(0.03)
    producer.flush()
    say("sent", number)


main()
