// Writes and counts records.
"use strict";

const assert = require("node:assert");
const { setTimeout } = require("node:timers/promises");
const { Kafka, logLevel } = require("kafkajs");

async function withClient(cluster, kind, action, options) {
  const client = new Kafka({ brokers: cluster.brokers, logLevel: logLevel.NOTHING, ...options })[kind]();
  await client.connect();
  try {
    return await action(client);
  } finally {
    await client.disconnect();
  }
}

function write(cluster, topic) {
  return withClient(cluster, "producer", (it) => it.send({ topic, messages: [{ value: "record" }] }));
}

async function count(cluster, topic) {
  const [{ low, high }] = await withClient(cluster, "admin", (it) => it.fetchTopicOffsets(topic));
  return high - low;
}

/** Fails if another test writes to `t` or resets it in the meantime, or if an earlier record is left. */
async function writeAlone(cluster) {
  await write(cluster, "t");
  await setTimeout(200);
  assert.equal(await count(cluster, "t"), 1);
}

module.exports = { count, withClient, write, writeAlone };
