"""librdkafka under the faults of `barnabas dev`: injected_faults.py BOOTSTRAP

The test has added the faults. Each step prints its name with "ok" or with Kafka's error code. The programs for other
clients take the same steps:

1. An idempotent producer writes one record to each of six topics, and prints the longest throttle time.
2. A transaction writes to "committed".
3. A member of the group "billing" reads "retried" and commits, and a consumer reads "hidden".
4. One request creates the topics "allowed" and "forbidden".
"""

import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from limits import LIMIT_S

COMMON = {"bootstrap.servers": sys.argv[1], "client.id": "shop"}


def step(name, work, *arguments):
    try:
        work(*arguments)
        print(f"{name}: ok")
    except KafkaException as failure:
        print(f"{name}: {failure.args[0].code()}")


def send(producer, topic):
    errors = []
    producer.list_topics(topic)
    producer.produce(topic, topic, partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(LIMIT_S) == 0
    if errors[0]:
        raise KafkaException(errors[0])


def transaction():
    producer = Producer({**COMMON, "transactional.id": "payments"})
    producer.init_transactions(60)
    producer.begin_transaction()
    send(producer, "committed")
    producer.commit_transaction(60)


def read(consumer):
    error = consumer.poll(60).error()
    if error:
        raise KafkaException(error)


throttles = []
idempotent = Producer({**COMMON, "enable.idempotence": True, "throttle_cb": throttles.append})
for name in ["retried", "lost", "unsent", "delayed", "throttled", "refused"]:
    step(name, send, idempotent, name)
print(f"throttle: {round(1000 * max(event.throttle_time for event in throttles))}")

step("transaction", transaction)

READING = {**COMMON, "group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
member = Consumer(READING)
member.subscribe(["retried"])
step("read", read, member)
step("commit", lambda: member.commit(offsets=[TopicPartition("retried", 0, 1)], asynchronous=False))
member.close()
alone = Consumer(READING)
alone.assign([TopicPartition("hidden", 0, 0)])
step("hidden", read, alone)
alone.close()

admin = AdminClient(COMMON)
created = admin.create_topics([NewTopic("allowed", 1, 1), NewTopic("forbidden", 1, 1)])
for name in ["allowed", "forbidden"]:
    step(name, created[name].result)
