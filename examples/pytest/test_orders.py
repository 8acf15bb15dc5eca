"""Three brokers in one process. `pytest` runs the program `barnabas` of the PATH."""

import json
import subprocess
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

DAY_MS = 86_400_000


def test_a_record_is_stored_once_after_a_lost_response(kafka):
    fault = kafka.post("/faults", {"match": {"api": "Produce"}, "count": 1, "disconnect": "after"})
    kafka.send("paid")
    kafka.post("/wait", {"for": "hits", "fault": fault["id"], "count": 1})
    assert kafka.read_all() == ["paid"]


def test_no_record_is_lost_in_a_failover(kafka):
    kafka.post("/leaders", {"topic": "orders", "partition": 0, "node": 2})
    kafka.send("before")
    kafka.post("/nodes/2/stop", {"mode": "crash"})
    kafka.send("after")
    assert kafka.read_all() == ["before", "after"]


def test_records_are_kept_for_a_week(kafka):
    kafka.send("old")
    kafka.post("/clock", {"advance_ms": 6 * DAY_MS})
    assert kafka.read_all() == ["old"]
    kafka.post("/clock", {"advance_ms": 2 * DAY_MS})
    kafka.send("new")
    assert kafka.read_all() == ["new"]


@pytest.fixture(scope="session")
def addresses():
    resources = Path(__file__).parent.parent / "resources.yaml"
    command = ["barnabas", "dev", "--nodes", "3", "--port", "0", "--http", "127.0.0.1:0", "--resources", resources]
    command.append("--exit-with-stdin")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        # The process prints two lines when the cluster is ready.
        yield dict(process.stdout.readline().strip().split("=", 1) for _ in range(2))
        process.terminate()


@pytest.fixture
def kafka(addresses):
    return EmptyCluster(addresses)


class EmptyCluster:
    def __init__(self, addresses):
        self.url = addresses["CONTROL_URL"]
        self.options = {"bootstrap.servers": addresses["BOOTSTRAP_SERVERS"]}
        self.post("/reset", {})
        # Without idempotence, which is off by default in librdkafka, the retry stores the record twice.
        self.producer = Producer({**self.options, "enable.idempotence": True})

    def post(self, path, body):
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request) as response:
            return json.load(response)

    def send(self, value):
        errors = []
        self.producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        assert errors == [None]

    def read_all(self):
        options = {"group.id": "test", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer({**self.options, **options})
        consumer.assign([TopicPartition("orders", 0, OFFSET_BEGINNING)])
        values = []
        while not (message := consumer.poll()).error():
            values.append(message.value().decode())
        consumer.close()
        assert message.error().code() == KafkaError._PARTITION_EOF
        return values
