"""The fixtures and the controls that the examples do not use."""

import asyncio
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from aiokafka import AIOKafkaConsumer
from barnabas import Barnabas, BarnabasError, BarnabasWarning
from confluent_kafka import Consumer, Producer


@pytest.mark.barnabas(nodes=2, topics=["t:2"], options={"schema.compatibility.level": "full"})
def test_controls(barnabas):
    assert b"FULL" in urllib.request.urlopen(barnabas.schema_registry_url + "/config").read()
    barnabas.add_fault(match={"api": "Produce"}, error="INVALID_RECORD")
    barnabas.clear_faults()
    barnabas.stop_node(2)
    barnabas.start_node(2)
    for reset in (barnabas.reset_records, barnabas.reset):
        with Producer({"bootstrap.servers": barnabas.bootstrap_servers}) as producer:
            producer.produce("t", "record", partition=1)
        barnabas.wait_for_records("t", 1)
        assert len(barnabas.requests(api="Produce")) == 1
        reset()
        with pytest.raises(BarnabasError, match="0 of 1 records"):
            barnabas.wait_for_records("t", 1, timeout=0)
    with pytest.raises(BarnabasError, match="no such member"):
        barnabas.end_session("g")
    with pytest.raises(BarnabasError, match="name is invalid"):
        Barnabas(topics=["a b"])


def test_controls_need_a_binary(monkeypatch):
    monkeypatch.setattr("platform.machine", lambda: "riscv64")
    with pytest.raises(BarnabasError, match="no binary for linux-riscv64. Run `cargo install"):
        Barnabas()


def test_controls_number_nodes_from_0_and_keep_the_variables(tmp_path, monkeypatch):
    monkeypatch.setenv("KAFKA_PASSWORD", "secret")
    resources = tmp_path / "resources.yaml"
    resources.write_text("users: {ann: {password_env: KAFKA_PASSWORD}}")
    with Barnabas(first_node_id=0, resources=resources) as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        assert list(producer.list_topics(timeout=30).brokers) == [0]


@pytest.mark.barnabas(topics=["t"])
def test_controls_wait_in_a_thread_beside_an_event_loop(barnabas):
    async def join_and_wait():
        async with AIOKafkaConsumer("t", bootstrap_servers=barnabas.bootstrap_servers, group_id="g"):
            await asyncio.to_thread(barnabas.wait_for_stable, "g")

    asyncio.run(join_and_wait())


def test_controls_name_the_variable_that_leads_nowhere(monkeypatch):
    with Barnabas() as ended:
        monkeypatch.setenv("BARNABAS_CONTROL_URL", ended.control_url.removesuffix("/test"))
        with pytest.raises(BarnabasError, match="BARNABAS_CONTROL_URL=http.*/test/openapi.json"):
            Barnabas()
    monkeypatch.setenv("BARNABAS_CONTROL_URL", "127.0.0.1:1")
    with pytest.raises(BarnabasError, match="is no control URL, such as"):
        Barnabas()


@pytest.mark.filterwarnings("error")
def test_controls_end_a_cluster_whose_warning_is_an_error(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with pytest.raises(BarnabasWarning, match="colour"):
        Barnabas(options={"colour": "red"})
    assert list(tmp_path.iterdir()) == []


@pytest.fixture(scope="module")
def source():
    with Barnabas() as cluster:
        yield cluster


def test_two_clusters_of_the_constructor(source):
    with Barnabas() as target:
        assert target.bootstrap_servers != source.bootstrap_servers


def test_two_clusters_with_one_of_the_fixture(source, barnabas):
    assert barnabas.bootstrap_servers != source.bootstrap_servers


def test_two_clusters_with_the_shared_one(source, shared_barnabas):
    assert shared_barnabas.bootstrap_servers != source.bootstrap_servers


@pytest.mark.barnabas(options={"auto.create.topic.enable": "false"})
def test_misspelled_option(barnabas):
    assert barnabas.bootstrap_servers


def test_missed_record(barnabas):
    kafka = {"bootstrap.servers": barnabas.bootstrap_servers}
    with Producer(kafka) as producer:
        producer.produce("greetings", "too early")
    with Consumer({**kafka, "group.id": "readers"}) as consumer:
        consumer.subscribe(["greetings"])
        while not consumer.assignment():
            consumer.poll(0.1)
        barnabas.wait_for_stable("readers")
        assert consumer.poll(0)


@pytest.mark.timeout(3, func_only=True)
def test_timeout(barnabas):
    time.sleep(600)


def test_failure(barnabas):
    barnabas.stop_node(7)


def test_hang(barnabas):
    print("hanging with", barnabas.control_url, flush=True)
    time.sleep(600)


def test_thousand_starts():
    def start(number):
        with Barnabas(nodes=3 if number % 10 == 0 else 1, topics=["t"]) as cluster:
            cluster.wait_for_records("t", 0)

    with ThreadPoolExecutor(8) as threads:
        list(threads.map(start, range(1000)))
