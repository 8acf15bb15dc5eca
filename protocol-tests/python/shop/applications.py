"""All applications of the shop but billing: applications.py BOOTSTRAP REGISTRIES AUTHORITY FIRST_NUMBER

Each has a thread, its own clients and its own user. src/later_tiers/shop/mod.rs describes what they do, and
src/later_tiers/shop/journal.rs their output. They take these lines of input:

keep schema     checkout registers no further schema
drain           the dispatcher ends, the worker gets all its jobs, and then all end
any other       all end
"""

import functools
import itertools
import json
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from clients import ORDERS, options, order, order_number, registry, say
from confluent_kafka import AcknowledgeType, Consumer, KafkaError, Producer, ShareConsumer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer

INTERVAL_SECONDS = 0.2
ORDERS_OF_A_SCHEMA = int(os.environ.get("PROTOCOL_TESTS_ORDERS_OF_A_SCHEMA", "10"))
DEADLOCK_SECONDS = 20
FLUSH_SECONDS = 10
# src/later_tiers/shop/checker.rs has the same number.
ARTICLES = 10

# The ends of a share session, after which a queue delivers the unconfirmed jobs again.
LOST_SESSION = {
    KafkaError.NOT_LEADER_FOR_PARTITION,
    KafkaError.FENCED_LEADER_EPOCH,
    KafkaError.SHARE_SESSION_NOT_FOUND,
    KafkaError.INVALID_SHARE_SESSION_EPOCH,
    KafkaError.INVALID_RECORD_STATE,
    # The answer of a former leader that has dropped the state of the partition, as in Apache Kafka.
    KafkaError.UNKNOWN_TOPIC_OR_PART,
    KafkaError._TRANSPORT,
}

keeping_schema = threading.Event()


class Application:
    def __init__(self, name):
        self.name = name
        self.stopping = threading.Event()
        # The numbers that it has written or got.
        self.handled = set()
        self.numbers = itertools.count(int(sys.argv[4]))
        self.options = options(name) | {"error_cb": self.on_client_error}

    def report(self, *words):
        if words[0] in ("wrote", "got"):
            self.handled.add(words[1])
        say(time.time_ns() // 1_000_000, self.name, *words)

    def on_client_error(self, error):
        # The library recovers from the other errors, such as a closed connection.
        self.report("error" if error.fatal() else "notice", error)

    def on_delivery(self, number, error, _message):
        self.report(*(("error", error) if error else ("wrote", number)))

    def write(self, topic, record):
        producer = Producer(self.options | {"enable.idempotence": True})
        try:
            while not self.stopping.wait(INTERVAL_SECONDS):
                number = next(self.numbers)
                key, value = record(number)
                producer.produce(topic, value, str(key), on_delivery=functools.partial(self.on_delivery, number))
                producer.poll(0)
        finally:
            # After a fatal error, some records never get their report.
            producer.flush(FLUSH_SECONDS)

    def valid(self, messages):
        for message in messages:
            if message.error():
                self.report("error", message.error())
        return [message for message in messages if not message.error()]

    def run(self, work):
        """An application that fails starts again, as under a service manager."""
        while not self.stopping.is_set():
            try:
                work(self)
            except Exception as error:  # noqa: BLE001
                self.report("error", repr(error))
                self.stopping.wait(1)


def checkout(app):
    client = registry(app.name)

    @functools.lru_cache(1)
    def serializer(version):
        fields = [{"name": "number", "type": "long"}, {"name": "article", "type": "string"}]
        fields.append({"name": f"option{version}", "type": "int", "default": 0})
        schema = json.dumps({"type": "record", "name": "Order", "fields": fields})
        serialize = AvroSerializer(client, schema)
        app.report("registered", int.from_bytes(serialize(order(0), ORDERS)[1:5]), schema)
        return serialize

    version = None

    def record(number):
        nonlocal version
        if version is None or not keeping_schema.is_set():
            version = number // ORDERS_OF_A_SCHEMA
        return number, serializer(version)(order(number), ORDERS)

    app.write("orders", record)


def warehouse(app):
    app.write("stock", lambda number: (number % ARTICLES, str(number)))


def dispatcher(app):
    app.write("jobs", lambda number: (number, str(number)))


def shipping(app):
    """Replaces a consumer whose library has deadlocked, as librdkafka 2.16 can when it loses a broker.

    The library emits statistics whatever the brokers do, so their end shows its own failure.
    """
    is_alive, executor = threading.Event(), ThreadPoolExecutor()
    work = executor.submit(ship, app, {"statistics.interval.ms": 1000, "stats_cb": lambda _: is_alive.set()})
    work.add_done_callback(lambda _: is_alive.set())
    while not work.done():
        if not is_alive.wait(DEADLOCK_SECONDS):
            # No broker has sent an error. The report shows the pause, and the checker any lost record.
            app.report("notice", "the consumer has deadlocked")
            return
        is_alive.clear()
    work.result()


def ship(app, statistics):
    def on_commit(error, partitions):
        # The library repeats a failed automatic commit at its next interval.
        for partition in () if error else partitions:
            if partition.error is None and partition.offset >= 0:
                app.report("committed", partition.partition, partition.offset)

    deserializer = AvroDeserializer(registry(app.name))
    group = {"group.id": app.name, "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    commits = {"auto.commit.interval.ms": 1000, "enable.auto.offset.store": False, "on_commit": on_commit}
    consumer = Consumer(app.options | group | commits | statistics)
    try:
        consumer.subscribe(["orders"])
        while not app.stopping.is_set():
            for message in app.valid(consumer.consume(1, INTERVAL_SECONDS)):
                app.report("got", order_number(deserializer, message), message.partition(), message.offset())
                consumer.store_offsets(message)
    finally:
        consumer.close()


def worker(app):
    consumer = ShareConsumer(app.options | {"group.id": app.name, "share.acknowledgement.mode": "explicit"})
    try:
        consumer.subscribe(["jobs"])
        while not app.stopping.is_set():
            jobs = app.valid(list(consumer.poll(INTERVAL_SECONDS)))
            for job in jobs:
                app.report("got", int(job.value()))
                consumer.acknowledge(job, AcknowledgeType.ACCEPT)
            for partition, failure in consumer.commit_sync().items() if jobs else ():
                if failure is None:
                    for job in jobs:
                        if job.partition() == partition.partition:
                            app.report("accepted", int(job.value()))
                else:
                    error = failure if isinstance(failure, KafkaError) else failure.args[0]
                    app.report("unconfirmed" if error.code() in LOST_SESSION else "error", error)
    finally:
        consumer.close()


works = checkout, shipping, warehouse, dispatcher, worker
apps = {work: Application(work.__name__) for work in works}
threads = {work: threading.Thread(target=app.run, args=(work,)) for work, app in apps.items()}
for thread in threads.values():
    thread.start()
while (command := sys.stdin.readline().strip()) == "keep schema":
    keeping_schema.set()
if command == "drain":
    apps[dispatcher].stopping.set()
    threads[dispatcher].join()
    while not apps[dispatcher].handled <= apps[worker].handled:
        time.sleep(INTERVAL_SECONDS)
for app in apps.values():
    app.stopping.set()
for thread in threads.values():
    thread.join()
# A normal exit would wait for a deadlocked consumer.
os._exit(0)
