"""An idempotent producer of librdkafka; idempotent_producers_lose_nothing.rs describes its input and output."""

import itertools
import sys
import threading
import time

from confluent_kafka import KafkaError, Message, Producer

producer = Producer({"bootstrap.servers": sys.argv[1], "enable.idempotence": True, "linger.ms": 0})
output = threading.Lock()


def say(line: str) -> None:
    """Writes a whole line, from any thread."""
    with output:
        print(line, flush=True)


def report(error: KafkaError | None, record: Message) -> None:
    """Writes a delivery report."""
    value = (record.value() or b"").decode()
    say(f"acked {value}" if error is None else f"failed {value} {error}")


def send() -> None:
    """Sends the records that the input requests."""
    numbers = itertools.count()
    for topic, count in map(str.split, sys.stdin):
        # Otherwise librdkafka looks a new topic up within a second, and then sends the burst as one batch.
        producer.list_topics(topic, timeout=60)
        for number in itertools.islice(numbers, int(count)):
            producer.produce(topic, f"librdkafka {number}", partition=0, on_delivery=report)
            time.sleep(0.001)
        say("sent")


sender = threading.Thread(target=send, daemon=True)
sender.start()
while sender.is_alive():
    producer.poll(1)
