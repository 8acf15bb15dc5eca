"""Logins with a Python client: logins.py BOOTSTRAP TOKEN_URL AUTHORITY librdkafka|kafka-python|aiokafka

Each line of input starts a task, which runs beside the others and connects to its own address:

    write|follow TOPIC PROTOCOL ADDRESS MECHANISM USER PASSWORD

`write` writes the name of the topic as a record and reads it. `follow` reads the topic until the program ends. A task
prints `TOPIC read VALUE` for each record and `TOPIC failed ERROR` for each error. With OAUTHBEARER, the user and the
password are the credentials for TOKEN_URL. AUTHORITY is the file with the certificate that TLS trusts.
"""

import asyncio
import base64
import json
import logging
import os
import sys
import threading
import urllib.request

import aiokafka.abc
import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

TOKEN_URL, AUTHORITY, LIBRARY = sys.argv[2:]
# The issuer is on this machine.
os.environ["no_proxy"] = "*"


def say(topic, event, text):
    os.write(1, f"{topic} {event} {text}\n".encode())


def librdkafka(task, topic, protocol, address, mechanism, user, password):
    errors = []
    options = {
        "bootstrap.servers": address,
        "security.protocol": protocol,
        "sasl.mechanism": mechanism,
        "ssl.ca.location": AUTHORITY,
        "error_cb": errors.append,
    }
    if mechanism == "OAUTHBEARER":
        options["sasl.oauthbearer.method"] = "oidc"
        options["sasl.oauthbearer.token.endpoint.url"] = TOKEN_URL
        options["https.ca.location"] = AUTHORITY
        options["sasl.oauthbearer.client.id"] = user
        options["sasl.oauthbearer.client.secret"] = password
    else:
        options.update({"sasl.username": user, "sasl.password": password})
    if task == "write":
        producer = confluent_kafka.Producer(options)
        producer.produce(topic, topic)
        while producer.flush(0.1):
            if errors:
                producer.purge()
                raise confluent_kafka.KafkaException(errors[0])
    reading = {"group.id": topic, "enable.auto.commit": False, "fetch.wait.max.ms": 200}
    consumer = confluent_kafka.Consumer({**options, **reading})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    while True:
        message = consumer.poll(1)
        if message is not None and message.error():
            say(topic, "failed", message.error())
        elif message is not None:
            say(topic, "read", message.value().decode())
            if task == "write":
                return consumer.close()


class ClientCredentials(AbstractTokenProvider):
    def __init__(self, user, password):
        self.authorization = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()

    def token(self):
        headers = {"Authorization": self.authorization}
        with urllib.request.urlopen(urllib.request.Request(TOKEN_URL, b"grant_type=client_credentials", headers)) as it:
            return json.load(it)["access_token"]


class FailedLogins(logging.Handler):
    """kafka-python repeats a failed first login until it times out, and has the error only in its log."""

    def emit(self, record):
        for error in record.args:
            if isinstance(error, kafka.errors.SaslAuthenticationFailedError):
                say(record.threadName, "failed", error)


def kafka_python(task, topic, protocol, address, mechanism, user, password):
    options = {
        "bootstrap_servers": address,
        "security_protocol": protocol,
        "ssl_cafile": AUTHORITY,
        "sasl_mechanism": mechanism,
        "sasl_plain_username": user,
        "sasl_plain_password": password,
        "sasl_oauth_token_provider": ClientCredentials(user, password),
    }
    if task == "write":
        producer = kafka.KafkaProducer(**options)
        producer.send(topic, topic.encode()).get(60)
        producer.close()
    consumer = kafka.KafkaConsumer(**options, auto_offset_reset="earliest", fetch_max_wait_ms=200)
    consumer.assign([kafka.TopicPartition(topic, 0)])
    for record in consumer:
        say(topic, "read", record.value.decode())
        if task == "write":
            break
    consumer.close()


def follow_with_aiokafka(_task, topic, protocol, address, mechanism, user, password):
    class Tokens(aiokafka.abc.AbstractTokenProvider):
        async def token(self):
            return ClientCredentials(user, password).token()

    async def follow():
        async with aiokafka.AIOKafkaConsumer(
            topic,
            bootstrap_servers=address,
            security_protocol=protocol,
            sasl_mechanism=mechanism,
            sasl_oauth_token_provider=Tokens(),
            auto_offset_reset="earliest",
        ) as consumer:
            async for record in consumer:
                say(topic, "read", record.value.decode())

    asyncio.run(follow())


def run(words):
    try:
        {"librdkafka": librdkafka, "kafka-python": kafka_python, "aiokafka": follow_with_aiokafka}[LIBRARY](*words)
    except (confluent_kafka.KafkaException, kafka.errors.KafkaError) as error:
        say(words[1], "failed", error)


logging.getLogger("kafka").addHandler(FailedLogins(logging.WARNING))
for line in sys.stdin:
    words = line.split()
    threading.Thread(target=run, args=[words], name=words[1], daemon=True).start()
