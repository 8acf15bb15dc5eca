// The Kafka module of Testcontainers for Node.js: testcontainers.js IMAGE
// Two tests in parallel each start a container of the image, write records and read them with KafkaJS. Prints the
// milliseconds of each test until the container had started, and until all records were read.
"use strict";

const { deepStrictEqual } = require("node:assert");
const { KafkaContainer } = require("@testcontainers/kafka");
const { Kafka, logLevel } = require("kafkajs");

const image = process.argv[2];
const recordCount = 100;

async function test(topic) {
  const began = performance.now();
  const container = await new KafkaContainer(image).withKraft().start();
  try {
    const started = performance.now();
    await writeAndRead(`${container.getHost()}:${container.getMappedPort(9093)}`, topic);
    const read = performance.now();
    console.log("KafkaContainer started", Math.round(started - began), "read", Math.round(read - began));
  } finally {
    await container.stop();
  }
}

async function writeAndRead(broker, topic) {
  const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.ERROR, connectionTimeout: 30000 });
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

Promise.all(["first", "second"].map(test)).catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
