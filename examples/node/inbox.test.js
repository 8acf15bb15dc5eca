// An application that outlives its tests. In Jest and Vitest, `before` and `after` are `beforeAll` and `afterAll`.
const assert = require("node:assert");
const { after, afterEach, before, beforeEach, describe, it } = require("node:test");
const { startBarnabas, useBarnabas } = require("barnabas");
const { Kafka } = require("kafkajs");

describe("the inbox", () => {
  const inbox = [];
  let cluster, consumer, producer;

  before(async () => {
    cluster = await startBarnabas({ topics: ["letters"] });
    const kafka = new Kafka({ brokers: cluster.brokers });
    producer = kafka.producer();
    await producer.connect();
    consumer = kafka.consumer({ groupId: "inbox", maxWaitTimeInMs: 100 });
    await consumer.subscribe({ topics: ["letters"], fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => void inbox.push(message.value.toString()) });
  });
  after(async () => {
    await Promise.all([consumer.disconnect(), producer.disconnect()]);
    await cluster.close();
  });
  useBarnabas(() => cluster, { beforeEach, afterEach });

  for (const letter of ["hello", "goodbye"]) {
    it(`receives ${letter}`, async () => {
      await producer.send({ topic: "letters", messages: [{ value: letter }] });
      await cluster.waitForConsumed("inbox", ["letters"]);
      assert.deepEqual(inbox.splice(0), [letter]);
    });
  }
});
