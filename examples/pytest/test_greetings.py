from confluent_kafka import Consumer, Producer


def test_a_greeting_survives_an_error(barnabas):
    fault = barnabas.add_fault(match={"api": "Produce"}, count=1, error="NOT_ENOUGH_REPLICAS")
    kafka = {"bootstrap.servers": barnabas.bootstrap_servers}
    producer = Producer(kafka)
    producer.produce("greetings", "hello")
    producer.flush()
    barnabas.wait_for_hits(fault, 1)
    consumer = Consumer({**kafka, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["greetings"])
    assert consumer.poll(30).value() == b"hello"
    consumer.close()
