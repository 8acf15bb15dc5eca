// Shows and resets a group that has committed in one of three partitions. The argument is the URL of the console.
"use strict";

const assert = require("node:assert/strict");

const { Kafka, logLevel } = require("kafkajs");

const { pollQuickly, runSteps, withTab } = require("./console-browser.js");

const [bootstrap, url] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, connectionTimeout: 30_000 });
const [topic, group] = ["backlog", "beginner"];

async function commit(offset) {
  const consumer = kafka.consumer({ groupId: group, maxWaitTimeInMs: 50 });
  await consumer.subscribe({ topic });
  await consumer.run({ autoCommit: false, eachBatch: async () => {} });
  await consumer.commitOffsets([{ topic, partition: 0, offset }]);
  await consumer.disconnect();
}

async function anUnknownLagIsNotZero(tab) {
  await commit("6");
  await tab.open("Groups", group);
  await tab.sees("at least 4");
  await commit("10");
  await tab.seesRows("Partitions", ["Lag"], [["0"], ["unknown"], ["unknown"]]);
  await tab.sees("The group has no offset in 2 partitions");
  assert.doesNotMatch(await tab.page.locator("main").textContent(), /Caught up|Catches up/);
  await tab.audit();
  await tab.press("Reset offsets");
  await tab.fill({ "Reset to": "The latest offset" }, tab.dialog);
  await tab.sees("skip up to 20 records.");
  await tab.fill({ Topic: topic, Partition: "1" }, tab.dialog);
  await tab.sees("skip up to 10 records.");
  await tab.confirm("Reset the offsets");
  await tab.seesRows("Partitions", ["Lag"], [["0"], ["0"], ["unknown"]]);
  await tab.open("Topics", topic);
  await tab.press("Empty");
  await tab.sees("beginner (lag unknown)");
  await tab.page.keyboard.press("Escape");
  await tab.press("Delete");
  await tab.sees("beginner (lag unknown)");
  await tab.confirm("Delete the topic");
}

withTab(async (tab) => {
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages: Array.from({ length: 30 }, (_, n) => ({ partition: n % 3, value: "order" })) });
  await producer.disconnect();
  await pollQuickly(tab);
  await tab.page.goto(url);
  await runSteps([anUnknownLagIsNotZero], tab);
});
