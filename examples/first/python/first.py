from confluent_kafka import Consumer, Producer

broker = {"bootstrap.servers": "localhost:9092"}

producer = Producer({**broker, "enable.idempotence": True})
producer.produce("greetings", value="hello from Python", on_delivery=lambda error, _: print(error or "written"))
producer.flush()

consumer = Consumer({**broker, "group.id": "first", "auto.offset.reset": "earliest"})
consumer.subscribe(["greetings"])
record = consumer.poll()
print(record.error() or record.value().decode())
consumer.close()
