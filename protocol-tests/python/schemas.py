"""Writes two versions of an order with confluent-kafka's serializers, or prints a number of orders."""

import subprocess
import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

bootstrap, url, directory, kind, task = sys.argv[1:]
client = SchemaRegistryClient({"url": url})
context = SerializationContext(kind, MessageField.VALUE)


def order_class(version):
    command = ["protoc", "--include_imports", "--descriptor_set_out=/dev/stdout", f"order-{version}.proto"]
    encoded = subprocess.check_output(command, cwd=directory)
    return message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(encoded).file)["shop.Order"]


def serialize(version, order):
    if kind == "proto":
        message = order_class(version)
        return ProtobufSerializer(message, client)(json_format.ParseDict(order, message()), context)
    schema_type, name = ("AVRO", "shop.Address") if kind == "avsc" else ("JSON", "address.json")
    client.register_schema("address", Schema(Path(directory, f"address.{kind}").read_text(), schema_type))
    text = Path(directory, f"order-{version}.{kind}").read_text()
    schema = Schema(text, schema_type, [SchemaReference(name, "address", 1)])
    serializer = AvroSerializer(client, schema) if kind == "avsc" else JSONSerializer(schema, client)
    return serializer(order, context)


def write():
    producer = Producer({"bootstrap.servers": bootstrap})
    order = {"by": "python", "address": {"city": "Oslo"}}
    producer.produce(kind, serialize(1, order))
    producer.produce(kind, serialize(2, order | {"note": "new"}))
    assert producer.flush(60) == 0


def read(count):
    if kind == "proto":
        deserializer = ProtobufDeserializer(order_class(2), schema_registry_client=client)
    elif kind == "avsc":
        deserializer = AvroDeserializer(client)
    else:
        deserializer = JSONDeserializer(None, schema_registry_client=client)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "python", "enable.auto.commit": False})
    consumer.assign([TopicPartition(kind, 0, 0)])
    for record in consumer.consume(count, 60):
        order = deserializer(record.value(), context)
        if kind == "proto":
            order = json_format.MessageToDict(order)
        print(order["by"], order["address"]["city"], order.get("note", ""))


if task == "write":
    write()
else:
    read(int(task))
