// Transactions with KafkaJS: transactions.js BOOTSTRAP NAME; python/transactions.py describes the steps.
"use strict";

const { Kafka, logLevel } = require("kafkajs");
const assert = require("node:assert/strict");

const [bootstrap, name] = process.argv.slice(2);
const retry = { initialRetryTime: 50, maxRetryTime: 500, retries: 100 };
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, connectionTimeout: 60000, retry });
const fenced = { type: "INVALID_PRODUCER_EPOCH" };

async function start(transactionalId, transactionTimeout = 60000) {
  const producer = kafka.producer({ transactionalId, transactionTimeout, maxInFlightRequests: 1, retry });
  await producer.connect();
  return producer;
}

async function begin(producer, value) {
  const transaction = await producer.transaction();
  await transaction.send({ topic: name, messages: [{ value, partition: 0 }] });
  return transaction;
}

async function read(count) {
  const consumer = kafka.consumer({ groupId: name, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topics: [name], fromBeginning: true });
  const values = [];
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ message }) => {
      if (values.push(message.value.toString()) === count) resolve();
    };
    consumer.run({ autoCommit: false, eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  return values;
}

async function beginWithOffset(producer, offset) {
  // KafkaJS retries CONCURRENT_TRANSACTIONS only for records, so the transaction begins with one.
  const transaction = await producer.transaction();
  await transaction.send({ topic: name, messages: [{ value: offset, partition: 1 }] });
  const topics = [{ topic: name, partitions: [{ partition: 0, offset }] }];
  await transaction.sendOffsets({ consumerGroupId: name, topics });
  return transaction;
}

async function main() {
  const zombie = await start(name);
  await (await begin(zombie, "committed")).commit();
  await (await begin(zombie, "aborted")).abort();
  const open = await begin(zombie, "fenced");
  const successor = await start(name);
  await (await begin(successor, "successor")).commit();
  await assert.rejects(open.commit(), fenced);

  const late = await begin(await start(`${name}-slow`, 5000), "late");
  await (await begin(successor, "last")).commit();
  assert.deepEqual(await read(3), ["committed", "successor", "last"]);
  await assert.rejects(late.commit(), fenced);

  await (await beginWithOffset(successor, "1")).commit();
  await (await beginWithOffset(successor, "2")).abort();
  process.exit(0);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
