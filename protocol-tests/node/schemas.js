// Writes two versions of an order, or prints a number of orders. The last argument chooses between
// Confluent's serializers and those of KafkaJS.
"use strict";

const { execFileSync } = require("node:child_process");
const { readFileSync } = require("node:fs");

const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const confluent = require("@confluentinc/schemaregistry");
const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
const { Kafka, logLevel } = require("kafkajs");

const [bootstrap, url, directory, kind, task, library] = process.argv.slice(2);
const [schemaType, name] = {
  avsc: ["AVRO", "shop.Address"],
  json: ["JSON", "address.json"],
  proto: ["PROTOBUF", "address.proto"],
}[kind];
const references = [{ name, subject: "address", version: 1 }];
const text = (file) => readFileSync(`${directory}/${file}.${kind}`, "utf8");

function ofConfluent() {
  const client = new confluent.SchemaRegistryClient({ baseURLs: [url] });
  const prefix = { avsc: "Avro", json: "Json", proto: "Protobuf" }[kind];
  const create = (role, options) => new confluent[prefix + role](client, confluent.SerdeType.VALUE, options);
  const deserializer = create("Deserializer", {});
  async function encode(version, order) {
    if (kind === "proto") {
      const options = ["--include_imports", "--descriptor_set_out=/dev/fd/3", `order-${version}.proto`];
      const encoded = execFileSync("sh", ["-c", 'protoc "$@" 3>&1 | cat', "sh", ...options], { cwd: directory });
      const registry = protobuf.createFileRegistry(protobuf.fromBinary(FileDescriptorSetSchema, encoded));
      const serializer = create("Serializer", { autoRegisterSchemas: true });
      serializer.registry.add(registry.getMessage("shop.Order"));
      return serializer.serialize(kind, protobuf.create(registry.getMessage("shop.Order"), order));
    }
    await client.register("address", { schemaType, schema: text("address") });
    const id = await client.register(`${kind}-value`, { schemaType, schema: text(`order-${version}`), references });
    return create("Serializer", { useSchemaId: id }).serialize(kind, order);
  }
  return { encode, decode: (value) => deserializer.deserialize(kind, value) };
}

function ofKafkaJs() {
  const registry = new SchemaRegistry({ host: url });
  async function encode(version, order) {
    await registry.register({ type: schemaType, schema: text("address") }, { subject: "address" });
    const schema = { type: schemaType, schema: text(`order-${version}`), references };
    return registry.encode((await registry.register(schema, { subject: `${kind}-value` })).id, order);
  }
  return { encode, decode: (value) => registry.decode(value) };
}

async function main() {
  const { encode, decode } = library === "kafkajs" ? ofKafkaJs() : ofConfluent();
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING });
  if (task === "write") {
    const [producer, order] = [kafka.producer(), { by: library, address: { city: "Oslo" } }];
    const values = [await encode(1, order), await encode(2, { ...order, note: "new" })];
    await producer.connect();
    await producer.send({ topic: kind, messages: values.map((value) => ({ value })) });
    return;
  }
  const [consumer, values] = [kafka.consumer({ groupId: library }), []];
  await consumer.connect();
  await consumer.subscribe({ topic: kind, fromBeginning: true });
  await new Promise((resolve) => {
    consumer.run({ eachMessage: async ({ message }) => values.push(message.value) === Number(task) && resolve() });
  });
  for (const value of values) {
    const order = await decode(value);
    console.log(order.by, order.address.city, order.note ?? "");
  }
}

main().then(() => process.exit(0));
