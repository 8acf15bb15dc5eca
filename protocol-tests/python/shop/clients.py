"""The settings of the clients of the shop, from the arguments BOOTSTRAP REGISTRIES AUTHORITY.

AUTHORITY is the file of the trusted certificates, or empty for an open cluster.
"""

import os
import sys

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.serialization import MessageField, SerializationContext

BOOTSTRAP, REGISTRIES, AUTHORITY = sys.argv[1:4]
ORDERS = SerializationContext("orders", MessageField.VALUE)


def say(*words):
    os.write(1, (" ".join(map(str, words)).replace("\n", " ") + "\n").encode())


def options(user):
    """Apart from the login, these only shorten the pauses between the attempts of the library."""
    common = {"bootstrap.servers": BOOTSTRAP, "client.id": user, "reconnect.backoff.max.ms": 1000, "log_level": 0}
    login = {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": AUTHORITY,
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": user,
        "sasl.password": f"password-of-{user}",
    }
    return common | login if AUTHORITY else common


def registry(user, urls=REGISTRIES):
    common = {"url": urls, "retries.wait.ms": 100}
    login = {"ssl.ca.location": AUTHORITY, "basic.auth.user.info": f"{user}:password-of-{user}"}
    return SchemaRegistryClient(common | login if AUTHORITY else common)


def order(number):
    return {"number": number, "article": f"article {number}"}


def order_number(deserializer, message):
    """Decodes an order, and fails unless it is as it was written."""
    decoded = deserializer(message.value(), ORDERS)
    if not order(decoded["number"]).items() <= decoded.items():
        raise ValueError(f"the order has changed: {decoded}")
    return decoded["number"]
