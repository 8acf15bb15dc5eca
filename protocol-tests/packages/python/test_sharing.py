"""What tests on a shared cluster find of earlier ones. They run in this order, with the reset of $RESET."""

import os

import pytest
from barnabas import Barnabas
from confluent_kafka import Consumer, Producer, TopicPartition

RESET = os.environ.get("RESET")


@pytest.fixture(scope="session")
def barnabas_settings():
    return {"topics": ["started", "countries"], "keep_topics": "countries", "reset": RESET}


@pytest.fixture(scope="session")
def application(shared_barnabas):
    producer = Producer({"bootstrap.servers": shared_barnabas.bootstrap_servers})
    for topic in ["started", "countries"]:
        producer.produce(topic, "written at the start")
    assert producer.flush(30) == 0


def count(cluster, topic):
    with Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "counter"}) as consumer:
        start, end = consumer.get_watermark_offsets(TopicPartition(topic, 0), 30)
    return end - start


def test_the_first_has_all_records(application, barnabas):
    assert count(barnabas, "started") == 1


def test_the_second_has_those_that_are_kept(application, barnabas):
    assert count(barnabas, "started") == (1 if RESET == "none" else 0)
    assert count(barnabas, "countries") == 1


def test_a_connection_changes_nothing(application, barnabas):
    with Barnabas.connect(barnabas.control_url + "/") as connected:
        assert connected.bootstrap_servers == barnabas.bootstrap_servers
        assert connected.schema_registry_url == barnabas.schema_registry_url
        assert "countries: 1 record in 1 partition, kept in resets" in connected.report()
    assert count(barnabas, "countries") == 1


def test_turns_within_a_test(barnabas):
    barnabas.add_fault(match={"api": "Produce"})
    for expected in [1, 0]:
        with barnabas.turn():
            assert len(barnabas.call("GET", "/faults")["faults"]) == (1 if RESET == "none" else expected)
