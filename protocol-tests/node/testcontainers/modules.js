// The Kafka and Redpanda modules of Testcontainers for Node.js: modules.js CERTIFICATES IMAGE
// Tests in parallel each start a container of the image, write records and read them with KafkaJS. Prints the
// milliseconds of each test until the container had started, and until all records were read.
// The directory CERTIFICATES has the files server.pfx and ca.pem for the test with SASL_SSL.
// With testcontainers 12.2.2 to 12.2.4, these modules do not wait for their broker, so package.json names 12.2.1.
"use strict";

const { deepStrictEqual, rejects } = require("node:assert");
const { readFileSync } = require("node:fs");
const { KafkaContainer } = require("@testcontainers/kafka");
const { RedpandaContainer } = require("@testcontainers/redpanda");
const { Kafka, logLevel } = require("kafkajs");

const [certificates, image] = process.argv.slice(2);
const recordCount = 100;

function test(topic) {
  return withContainer(new KafkaContainer(image).withKraft(), (it) => writeAndRead(client(it, 9093), topic));
}

function testRedpanda() {
  return withContainer(new RedpandaContainer(image), async (container) => {
    deepStrictEqual(await (await fetch(`${container.getSchemaRegistryAddress()}/subjects`)).json(), []);
    await writeAndRead(client(container, 9092), "redpanda");
  });
}

// The module creates the user with `kafka-storage format --add-scram`.
function testSasl() {
  const [port, mechanism] = [9096, "SCRAM-SHA-512"];
  const secured = new KafkaContainer(image).withSaslSslListener({
    port,
    sasl: { mechanism, user: { name: "alice", password: "alice-secret" } },
    keystore: { content: readFileSync(`${certificates}/server.pfx`), passphrase: "store-secret" },
  });
  const ssl = { ca: [readFileSync(`${certificates}/ca.pem`)] };
  const login = (password) => ({ ssl, sasl: { mechanism, username: "alice", password } });
  return withContainer(secured.withKraft(), async (container) => {
    await writeAndRead(client(container, port, login("alice-secret")), "secured");
    const stranger = client(container, port, { ...login("wrong"), logLevel: logLevel.NOTHING }).admin();
    await rejects(stranger.connect(), { name: "KafkaJSSASLAuthenticationError" });
    await stranger.disconnect();
  });
}

async function withContainer(definition, use) {
  const began = performance.now();
  const container = await definition.start();
  try {
    const started = performance.now();
    await use(container);
    const read = performance.now();
    console.log(definition.constructor.name, "started", Math.round(started - began), "read", Math.round(read - began));
  } finally {
    await container.stop();
  }
}

function client(container, port, options = {}) {
  const brokers = [`${container.getHost()}:${container.getMappedPort(port)}`];
  return new Kafka({ brokers, logLevel: logLevel.ERROR, connectionTimeout: 60000, ...options });
}

async function writeAndRead(kafka, topic) {
  const expected = Array.from({ length: recordCount }, (_, number) => `${topic} ${number}`);

  const producer = kafka.producer({ allowAutoTopicCreation: true });
  await producer.connect();
  await producer.send({ topic, messages: expected.map((value) => ({ value })) });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: "readers" });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  const read = [];
  await new Promise((resolve, reject) => {
    const timeout = setTimeout(() => reject(new Error(`${topic}: read only ${read.length} records`)), 30_000);
    const eachMessage = async ({ message }) => {
      read.push(message.value.toString());
      if (read.length === recordCount) {
        clearTimeout(timeout);
        resolve();
      }
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  deepStrictEqual(read, expected);
}

// After a container has ended at its start, the program may never end by itself.
const limit = setTimeout(() => {
  console.error("the tests did not end in time");
  process.exit(1);
}, 120_000);
limit.unref();

Promise.all([test("first"), test("second"), testSasl(), testRedpanda()]).catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
