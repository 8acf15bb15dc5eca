"""The clients of an ordinary application. src/later_tiers/load/orders.rs describes the arguments, input and output."""

import os
import struct
import sys
import threading
import time

from confluent_kafka import Consumer, Producer

TOPIC = "orders"
GROUPS = int(sys.argv[2])
OPTIONS = {"bootstrap.servers": sys.argv[1], **dict(option.split("=", 1) for option in sys.argv[3:])}
RANDOM_BYTES = 470
NOISE = os.urandom(1 << 24)
VALUE = struct.Struct("q992s")
DUE = struct.Struct("q")

delays = []
acknowledgements = []


def delay_of(message):
    if message.error():
        print(message.error())
        os._exit(1)
    return time.monotonic_ns() - DUE.unpack_from(message.value())[0]


def consume(group):
    consumer = Consumer({**OPTIONS, "group.id": f"group-{group}", "auto.offset.reset": "earliest"})
    consumer.subscribe([TOPIC])
    while threading.main_thread().is_alive():
        # A request for many records would wait until it has all of them.
        messages = consumer.consume(1, 1) + consumer.consume(500, 0)
        delays.extend([delay_of(message) for message in messages])
    consumer.close()


def acknowledged(_error, message):
    acknowledgements.append(delay_of(message))


def produce(producer, rate, count):
    start = time.monotonic_ns()
    for number in range(count):
        due = start + number * 1000 // rate * 1_000_000
        if due > time.monotonic_ns() or number % 100 == 0:
            producer.poll(0)
            time.sleep(max(0, due - time.monotonic_ns()) / 1e9)
        at = number * RANDOM_BYTES % len(NOISE)
        value = VALUE.pack(due, NOISE[at : at + RANDOM_BYTES])
        producer.produce(TOPIC, key=f"order-{number}", value=value, on_delivery=acknowledged)
    producer.flush()


def main():
    for group in range(GROUPS):
        threading.Thread(target=consume, args=[group]).start()
    producer = Producer({**OPTIONS, "acks": "all", "compression.type": "lz4", "batch.size": 65536, "linger.ms": 5})
    for line in sys.stdin:
        rate, seconds = map(int, line.split())
        produce(producer, rate, rate * seconds)
        while len(delays) < GROUPS * rate * seconds:
            time.sleep(0.01)
        ordered = sorted(delays) or [0]
        print("result", ordered[len(ordered) // 2], ordered[len(ordered) * 99 // 100], max(acknowledgements))
        delays.clear()
        acknowledgements.clear()


main()
