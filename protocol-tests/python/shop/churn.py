"""Short-lived jobs beside the shop: churn.py BOOTSTRAP REGISTRIES AUTHORITY USER:PASSWORD

Each round has new topics, a new group, a new transactional id, new client ids and new connections. It deletes its
topics, leaves the rest to expire, and prints `round NUMBER`, or `failed` with the error.
"""

import itertools
import sys
import time
from collections import deque

from clients import options, say
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

PATIENCE_SECONDS = 60
ROUND_SECONDS = 2
# A topic lives long enough for uploads and compactions.
LIVING_TOPICS = 8
TOPIC_OPTIONS = {}, {"cleanup.policy": "compact"}, {"remote.storage.enable": "true", "local.retention.ms": "1000"}

user, password = sys.argv[4].split(":", 1)
LOGIN = options(user) | {"sasl.mechanism": "PLAIN", "sasl.password": password, "error_cb": lambda _: None}
admin, topics = AdminClient(LOGIN), deque()


def run_job(number):
    name = f"job-{number}"
    common = LOGIN | {"client.id": name}
    topic = NewTopic(name, 2, 3, config=TOPIC_OPTIONS[number % 3] | {"segment.ms": "2000"})
    topics.append(name)
    admin.create_topics([topic])[name].result()
    producer = Producer(common | {"transactional.id": name})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    for key, target in itertools.product("abcd", ("results", name)):
        producer.produce(target, name, key)
    producer.commit_transaction(PATIENCE_SECONDS)
    group = {"group.id": name, "group.protocol": ("classic", "consumer")[number % 2], "auto.offset.reset": "earliest"}
    consumer = Consumer(common | group)
    try:
        consumer.subscribe(["results", name])
        consumer.consume(6, PATIENCE_SECONDS)
    finally:
        consumer.close()


results = NewTopic("results", 2, 3, config={"cleanup.policy": "compact", "segment.ms": "20000"})
admin.create_topics([results])["results"].result()
for number in itertools.count():
    end = time.monotonic() + ROUND_SECONDS
    try:
        run_job(number)
        while len(topics) > LIVING_TOPICS:
            oldest = topics.popleft()
            admin.delete_topics([oldest])[oldest].result()
        say("round", number)
    except KafkaException as error:
        say("failed", error)
    time.sleep(max(0, end - time.monotonic()))
