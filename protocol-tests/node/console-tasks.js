// Does the ten most frequent tasks in the console of three nodes while a producer writes, and again after the test has
// killed a node. KafkaJS confirms each effect. The arguments are the consoles for both rounds and the node to kill.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");

const { CompressionTypes, ConfigResourceTypes, Kafka, Partitioners, logLevel } = require("kafkajs");

const { eventually, pollQuickly, runSteps, withTab } = require("./console-browser.js");

const [bootstrap, firstUrl, secondUrl, killedNode] = process.argv.slice(2);
const client = (clientId) => new Kafka({
  clientId, brokers: [bootstrap], logLevel: logLevel.NOTHING, connectionTimeout: 30_000,
  retry: { retries: 30, initialRetryTime: 50, maxRetryTime: 1000 },
});
const kafka = client("stock");
const admin = kafka.admin();
const PRODUCER = { createPartitioner: Partitioners.DefaultPartitioner, allowAutoTopicCreation: false };
const producer = kafka.producer(PRODUCER);

const ORDERS = 1200;
const FIRST_TIMESTAMP = Math.floor(Date.now() / 1000) * 1000 - 3_600_000;
const LARGE = "9007199254740993";
const MARKUP = '<img src=x onerror="alert(1)"><script>alert(2)</script>';
const HOSTILE = `=1+1${MARKUP}\u202e\u001b[31m/?#%`;
const HOSTILE_SHOWN = `=1+1${MARKUP}‹U+202E›‹U+001B›[31m/?#%`;

/** Order `n` has the offset `n / 3` in partition `n % 3`, and is a second younger than the one before. */
function order(n) {
  return {
    partition: n % 3, timestamp: String(FIRST_TIMESTAMP + n * 1000), key: `order-${n}`,
    value: `{"id":${LARGE},"item":"${n % 500 === 7 ? "umbrella" : "socks"}"}`,
    headers: { trace: `trace-${n}.` },
  };
}

/** Each node leads one partition, so the second round needs a new leader. */
async function createTopic(topic) {
  const replicaAssignment = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].map((replicas, partition) => ({ partition, replicas }));
  await admin.createTopics({ topics: [{ topic, replicaAssignment }] });
}

async function prepareRound(name) {
  const round = { topic: `orders-${name}`, group: `billing-${name}`, scratch: `scratch-${name}` };
  await createTopic(round.topic);
  await producer.send({ topic: round.topic, messages: Array.from({ length: ORDERS }, (_, n) => order(n)) });
  await commit(round.group, round.topic, [100, 200, 300]);
  return round;
}

/** `admin.setOffsets` does the same, but waits 5 s for a fetch. */
async function commit(groupId, topic, offsets) {
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 50 });
  await consumer.subscribe({ topic });
  await consumer.run({ autoCommit: false, eachBatch: async () => {} });
  await consumer.commitOffsets(offsets.map((offset, partition) => ({ topic, partition, offset: String(offset) })));
  await consumer.disconnect();
}

async function offsetsOf(admin, topic, member) {
  const partitions = await admin.fetchTopicOffsets(topic);
  return partitions.sort((a, b) => a.partition - b.partition).map((partition) => Number(partition[member]));
}

async function committed(groupId, topic) {
  const [{ partitions }] = await admin.fetchOffsets({ groupId, topics: [topic] });
  return partitions.sort((a, b) => a.partition - b.partition).map(({ offset }) => Number(offset));
}

/** Returns the record at an offset, as KafkaJS reads it. */
async function fetchRecord(topic, partition, offset) {
  const consumer = kafka.consumer({ groupId: `check-${topic}-${partition}-${offset}`, maxWaitTimeInMs: 50 });
  await consumer.subscribe({ topic, fromBeginning: true });
  const { key, value, headers } = await new Promise((resolve, reject) => {
    const eachMessage = async (read) => read.partition === partition && read.message.offset === String(offset) && resolve(read.message);
    consumer.run({ autoCommit: false, eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  return { key, value, headers };
}

/** Partition 1 gets ten times as many records as the others. */
async function writeLoad() {
  const messages = [0, 2, ...Array(10).fill(1)].map((partition) => ({ partition, value: "load" }));
  for (;;) {
    await producer.send({ topic: "load", messages });
    await sleep(100);
  }
}

async function showsTheNewestRecords(tab, { topic, audit }) {
  await tab.open("Topics", topic);
  await tab.seesRows("Records", ["Key"], Array.from({ length: 50 }, (_, age) => [`order-${ORDERS - 1 - age}`]));
  for (const [direction, skipped] of [["Older", 50], ["Older", 100], ["Newer", 50], ["Newer", 0]]) {
    await tab.press(direction);
    await tab.seesRows("Records", ["Key"], Array.from({ length: 50 }, (_, age) => [`order-${ORDERS - 1 - skipped - age}`]));
  }
  await audit();
  await tab.follow("Open offset 399 of partition 2");
  const value = tab.dialog.getByRole("region", { name: "Value" }).locator("pre");
  assert.equal(await value.textContent(), `{\n  "id": ${LARGE},\n  "item": "socks"\n}`);
  await tab.seesRows("Headers", ["Name", "Value"], [["trace", "trace-1199."]]);
  await audit();
  await tab.fill({ "Show as": "Text, as stored" }, tab.dialog);
  await eventually(async () => assert.equal(await value.textContent(), order(1199).value));
  await tab.fill({ "Show as": "Hex" }, tab.dialog);
  await tab.sees("000000 7b 22 69 64", value);
  // The URL has the record and the format.
  await tab.page.reload();
  await tab.sees("000000 7b 22 69 64", value);
  await tab.page.keyboard.press("Escape");
  await tab.dialog.waitFor({ state: "detached" });
}

async function findsATopic(tab, { topic, audit }) {
  await tab.open("Topics");
  await tab.seesRow("Topics", { Name: /^load/, Written: /^[1-9].*\/s$/ });
  await audit();
  await tab.page.keyboard.press("/");
  await tab.page.keyboard.insertText(topic);
  await tab.seesRows("Topics", ["Partitions", "Records"], [["3", "1,200"]]);
  await tab.seesRow("Topics", { Size: /^[\d.]+ KiB$/ });
  await tab.follow(topic);
  await tab.follow("Partitions");
  await tab.seesRows("Partitions", ["End"], (await offsetsOf(admin, topic, "high")).map((end) => [String(end)]));
  await tab.open("Topics", "load", "Partitions");
  const hot = tab.page.getByRole("listitem").filter({ hasText: "hot" });
  await eventually(async () => assert.match((await hot.allTextContents()).join(), /^Partition 1hot [\d.,]+\/s$/));
  await audit();
}

async function showsTheLag(tab, { topic, group, audit }) {
  await tab.open("Topics", topic, "Groups");
  await tab.seesRow("Groups", { Group: group, Lag: "600" });
  await audit();
  await tab.open("Groups");
  await tab.seesRow("Groups", { Group: group, Lag: "600" });
  await audit();
  await tab.follow(group);
  await tab.seesRows("Partitions", ["Committed", "End", "Lag"], [["100", "400", "300"], ["200", "400", "200"], ["300", "400", "100"]]);
  await commit(group, topic, [250, 300, 350]);
  await tab.seesRows("Partitions", ["Lag"], [["150"], ["100"], ["50"]]);
  await commit(group, topic, [390, 380, 370]);
  await tab.sees(/^Catches up in /);
  await audit();
}

async function searchesRecords(tab, { topic, audit }) {
  async function finds(fields, orders) {
    await tab.fill(fields);
    await tab.press("Search");
    await tab.sees(`Finished at 100%: found ${orders.length} record`);
    assert.deepEqual((await tab.rows("Records", "Key")).flat(), orders.map((n) => `order-${n}`));
    await tab.press("Clear");
    await tab.sees("The newest 50 records");
  }
  await tab.open("Topics", topic);
  // The browser is five and a half hours ahead of UTC. A field drops seconds that are zero.
  const local = (n) => new Date(Number(order(n).timestamp) + 19_800_000).toISOString().slice(0, 19).replace(/:00$/, "");
  await finds({ "Text anywhere": "umbrella" }, [1007, 507, 7]);
  await finds({ "Exact key": "order-11" }, [11]);
  await finds({ "Header name": "trace", "Text in header": "-42." }, [42]);
  await finds({ "Partition": "1", "Start at": "An offset", "Offset": "398" }, [1195, 1198]);
  await finds({ "Start at": "A time", "Since": local(1197) }, [1197, 1198, 1199]);
  await tab.page.goBack();
  await tab.sees("found 3 records");
  await audit();
}

async function cancelsAndExportsASearch(tab, { topic }) {
  await tab.open("Topics", topic);
  await tab.sees("The newest 50 records");
  // The second call waits here, so the search is under way for as long as the test needs.
  let calls = 0;
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await tab.page.route("**/api/records", async (route) => {
    if (++calls > 1) await released;
    await route.continue();
  });
  await tab.fill({ "Start at": "Earliest" });
  await tab.press("Search");
  await eventually(() => assert.equal(calls, 2));
  await tab.press("Cancel");
  await tab.sees(/^Cancelled at \d\d?%/);
  const response = tab.page.waitForResponse("**/api/records");
  release();
  await (await response).finished();
  const found = (await tab.download("Export JSON lines")).toString().trimEnd().split("\n").length;
  assert(found <= 500 && calls === 2, `${found} records after ${calls} calls`);
  await tab.page.unroute("**/api/records");
  await tab.press("Continue");
  await tab.sees("Finished at 100%: found 1,200 records");
  const exported = (await tab.download("Export JSON lines")).toString().trimEnd().split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(exported.map(({ key, value }) => [key, value]), Array.from({ length: ORDERS }, (_, n) => [order(n).key, order(n).value]));
}

async function producesAndSendsAgain(tab, { topic, audit }) {
  await tab.open("Topics", topic);
  await tab.press("Produce");
  await tab.press("Add a header");
  await tab.fill({
    "Key": "schlüssel", "Value": `{"n": ${LARGE}}\n`, "Partition": "2",
    "Name of header 1": "bytes", "Header 1": "00 ff", "Header 1 as": "Hex",
  }, tab.dialog);
  await audit();
  await tab.confirm("Produce");
  await tab.sees("Produced offset 400 of partition 2.");
  await tab.press("Send again", tab.page.getByRole("row", { name: "schlüssel" }));
  await tab.confirm("Produce");
  const expected = { key: Buffer.from("schlüssel"), value: Buffer.from(`{"n": ${LARGE}}\n`), headers: { bytes: Buffer.from([0, 255]) } };
  for (const offset of [400, 401]) assert.deepEqual(await fetchRecord(topic, 2, offset), expected);
}

async function followsATopic(tab, { topic }) {
  await tab.open("Topics", topic);
  await tab.press("Follow");
  await tab.page.getByText("following", { exact: true }).waitFor();
  for (const partition of [0, 1, 2]) {
    await producer.send({ topic, messages: [{ partition, value: `live ${partition}` }] });
    await eventually(async () => assert.deepEqual((await tab.rows("Records", "Value"))[0], [`live ${partition}`]));
  }
  // A tab keeps only the newest records.
  await producer.send({ topic, messages: Array(600).fill({ partition: 0, value: "burst" }) });
  await tab.sees("The newest 500 records");
  await tab.press("Stop following");
  await tab.sees(/^500 records$/);
}

async function resetsOffsets(tab, { topic, group, audit }) {
  await tab.open("Groups", group);
  await tab.press("Reset offsets");
  await tab.seesRows("Planned offsets", ["Now", "Afterwards"], [["390", "0"], ["380", "0"], ["370", "0"]]);
  await tab.fill({ "Reset to": "An offset", "Offset": "385" }, tab.dialog);
  await tab.sees("The group will read 5 records again and skip 20 records.");
  await audit();
  assert.deepEqual(await committed(group, topic), [390, 380, 370]);
  await tab.confirm("Reset the offsets");
  assert.deepEqual(await committed(group, topic), [385, 385, 385]);
}

async function changesAnOption(tab, { topic, audit }) {
  const resources = [{ type: ConfigResourceTypes.TOPIC, name: topic, configNames: ["retention.ms"] }];
  const hasRetention = (value) => eventually(async () =>
    assert.equal((await admin.describeConfigs({ resources })).resources[0].configEntries[0].configValue, value));
  await tab.open("Topics", topic, "Options");
  await tab.seesRow("Options", { Option: "retention.ms", Value: "604800000 (7 d)", Source: "default" });
  await audit();
  await tab.press("Change retention.ms");
  await tab.fill({ "New value": "86400000" });
  await tab.sees("Records older than 1 d are deleted for good.");
  await audit();
  await tab.confirm("Change and allow the deletion");
  await hasRetention("86400000");
  await tab.seesRow("Options", { Option: "retention.ms", Source: "this topic" });
  await tab.press("Change retention.ms");
  await tab.dialog.getByLabel("Return to the default").check();
  await tab.confirm("Change and allow the deletion");
  await hasRetention("604800000");
}

async function createsEmptiesAndDeletesATopic(tab, { scratch: topic, audit }) {
  // A client of KafkaJS fails for good once a topic that it has used is gone.
  const [admin, producer] = [kafka.admin(), kafka.producer(PRODUCER)];
  await Promise.all([admin.connect(), producer.connect()]);
  await tab.open("Topics");
  await tab.press("Create topic");
  await tab.fill({ Name: topic, Partitions: "2", Replicas: "2" }, tab.dialog);
  await audit();
  await tab.confirm("Create");
  await tab.sees("There are no records.");
  const { topics: [{ partitions }] } = await eventually(() => admin.fetchTopicMetadata({ topics: [topic] }));
  assert.deepEqual(partitions.map(({ replicas }) => replicas.length), [2, 2]);

  await producer.send({ topic, messages: [0, 0, 1].map((partition) => ({ partition, value: "old" })) });
  await eventually(async () => assert.equal(await tab.figure("Records"), "3"));
  await tab.press("Empty");
  await tab.sees("This deletes 3 records for good.");
  await audit();
  // The dialog has not shown this record, so it stays.
  await producer.send({ topic, messages: [{ partition: 1, value: "new" }] });
  await tab.confirm("Delete the records");
  assert.deepEqual([await offsetsOf(admin, topic, "low"), await offsetsOf(admin, topic, "high")], [[2, 1], [2, 2]]);
  await tab.seesRows("Records", ["Value"], [["new"]]);

  await eventually(async () => assert.equal(await tab.figure("Records"), "1"));
  await tab.press("Delete");
  await tab.sees("with its options and 1 record in 2 partitions");
  await audit();
  await tab.confirm("Delete the topic");
  await Promise.all([admin.disconnect(), producer.disconnect()]);
  await expectNoTopic(topic);
}

function expectNoTopic(topic) {
  return eventually(async () => assert(!(await admin.listTopics()).includes(topic)));
}

async function checksTheCluster(tab, { topic, lostNode }) {
  await tab.open("Cluster");
  const { brokers } = await admin.describeCluster();
  assert.equal(brokers.length, lostNode ? 2 : 3);
  await eventually(async () => assert.equal(await tab.figure("Running brokers"), `${brokers.length} of 3`));
  assert.match(await tab.figure("Controller"), /^Node [123]$/);
  for (const { nodeId, host, port } of brokers) {
    const card = tab.page.getByRole("region", { name: `Broker ${nodeId}` });
    for (const text of ["running", `${host}:${port}`, /iB free/]) await tab.sees(text, card);
  }
  if (lostNode) {
    await tab.seesRow("Partitions that need attention", { Topic: topic, Replicas: new RegExp(`${lostNode} out of sync`) });
  } else {
    await tab.sees("all replicas are in sync");
  }
  await tab.audit();
}

async function hostileRecordsStayText(tab) {
  const topic = "hostile";
  await createTopic(topic);
  // The value is longer than a list shows, so the exports must load it again.
  const value = HOSTILE + "x".repeat(200_000);
  await producer.send({ topic, messages: [{ partition: 0, key: HOSTILE, value, headers: { [HOSTILE]: HOSTILE } }] });
  await tab.open("Topics", topic);
  await tab.seesRows("Records", ["Key"], [[HOSTILE_SHOWN]]);

  const line = (await tab.download("Export JSON lines")).toString();
  assert.match(line, /^[ -~]*\n$/);
  const exported = JSON.parse(line);
  assert.deepEqual([exported.key, exported.value, exported.headers], [HOSTILE, value, [{ name: HOSTILE, value: HOSTILE }]]);
  const [, row] = (await tab.download("Export CSV")).toString().split("\r\n");
  const cell = `"'${HOSTILE_SHOWN.replaceAll('"', '""')}`;
  assert(row.includes(`,${cell}","text",${cell}${"x".repeat(200_000)}","text",`), row.slice(0, 500));
  assert.doesNotMatch(row, /[\p{Cc}\p{Cf}]/u);

  await tab.follow("Open offset 0 of partition 0");
  await tab.seesRows("Headers", ["Name", "Value"], [[HOSTILE_SHOWN, HOSTILE_SHOWN]]);
  assert.deepEqual(await tab.download("Download the value"), Buffer.from(value));
  await expectNoMarkup(tab);
  await tab.press("Send again", tab.dialog);
  await tab.confirm("Produce");
  assert.deepEqual(await fetchRecord(topic, 0, 1), await fetchRecord(topic, 0, 0));
}

async function nothingIsLeftOutSilently(tab) {
  const topic = "huge";
  await createTopic(topic);
  for (const [partition, mebibytes] of [[0, 25], [1, 9]]) {
    const messages = [{ partition, value: Buffer.alloc(mebibytes << 20, "x") }];
    await producer.send({ topic, messages, compression: CompressionTypes.GZIP });
  }
  // These need further calls after the one that skips the batch.
  await producer.send({ topic, messages: Array(1200).fill({ partition: 0, value: "x" }) });
  await tab.open("Topics", topic);
  await tab.fill({ "Start at": "Earliest" });
  await tab.press("Search");
  await tab.sees("Finished at 100%: found 1,201 records");
  await tab.sees("Records of partition 0 at offset 0 are left out");
  await tab.press("Export CSV");
  await tab.sees("is too large for the console");
}

async function anExportHasAllPages(tab) {
  await createTopic("many");
  await producer.send({ topic: "many", messages: Array.from({ length: 2100 }, (_, n) => order(n)) });
  await tab.open("Topics", "many");
  await tab.fill({ Field: "item" });
  await tab.press("Search");
  await tab.sees("Paused at 95%: found 2,000 records");
  const lines = (await tab.download("Export JSON lines")).toString().trimEnd().split("\n");
  assert.deepEqual(lines.map((line) => JSON.parse(line).key), Array.from({ length: 2100 }, (_, n) => `order-${2099 - n}`));
}

async function hostileIdsStayText(tab) {
  const consumer = client(HOSTILE).consumer({ groupId: HOSTILE, maxWaitTimeInMs: 200 });
  await consumer.subscribe({ topic: "hostile", fromBeginning: true });
  await consumer.run({ eachMessage: async () => {} });
  await tab.open("Groups", HOSTILE_SHOWN, "Members");
  await tab.seesRows("Members", ["Client", "Partitions"], [[HOSTILE_SHOWN, "hostile 0, 1, 2"]]);
  assert.equal(await tab.page.title(), `${HOSTILE_SHOWN} · groups · Barnabas`);
  await expectNoMarkup(tab);
  await tab.audit();
  await tab.follow("Rebalances");
  await eventually(async () => assert((await tab.rows("Rebalances", "Why")).join().includes(HOSTILE_SHOWN)));
  await tab.audit();

  await tab.open("Clients");
  await tab.fill({ "Filter clients": "onerror" });
  await tab.seesRow("Clients", { "Client id": HOSTILE_SHOWN, "Host": /127\.0\.0\.1/ });
  await expectNoMarkup(tab);
  await tab.audit();

  const refused = client(HOSTILE).producer(PRODUCER);
  await refused.connect();
  await assert.rejects(refused.send({ topic: "hostile", messages: [{ value: Buffer.alloc(2 << 20) }] }));
  await tab.open("Refused requests");
  await tab.seesRow("Refused requests", { "Reason": /MESSAGE_TOO_LARGE/, "Topic or group": "hostile", "Client": /‹U\+202E›/ });
  await expectNoMarkup(tab);
  await tab.audit();

  await tab.open("Groups", HOSTILE_SHOWN);
  await tab.seesRow("Partitions", { Committed: "2" });
  await tab.press("Delete");
  await tab.sees("A group with members cannot be deleted.");
  await Promise.all([consumer.disconnect(), refused.disconnect()]);
  await tab.sees("This deletes the group and 1 committed offset");
  await tab.confirm("Delete the group");
  assert(!(await admin.listGroups()).groups.some(({ groupId }) => groupId === HOSTILE));
}

async function expectNoMarkup({ page }) {
  assert.equal(await page.locator("main img, main script").count(), 0);
  assert.doesNotMatch((await page.locator("main").textContent()).replaceAll("\n", ""), /[\p{Cc}\p{Cf}]/u);
}

const TASKS = [
  showsTheNewestRecords, findsATopic, showsTheLag, searchesRecords, cancelsAndExportsASearch, producesAndSendsAgain,
  followsATopic, resetsOffsets, changesAnOption, createsEmptiesAndDeletesATopic, checksTheCluster,
];

withTab(async (tab) => {
  await Promise.all([admin.connect(), producer.connect()]);
  await createTopic("load");
  const [first, second] = [await prepareRound("a"), await prepareRound("b")];
  writeLoad().catch((error) => tab.errors.push(`the producer has failed: ${error}`));

  await pollQuickly(tab);
  await tab.page.goto(firstUrl);
  await runSteps(TASKS, tab, { ...first, audit: () => tab.audit() });
  await runSteps([hostileRecordsStayText, nothingIsLeftOutSilently, anExportHasAllPages, hostileIdsStayText], tab);

  console.log("waiting for the kill");
  await once(process.stdin, "data");
  await tab.page.goto(secondUrl);
  // The first round has audited the same views.
  await runSteps(TASKS, tab, { ...second, lostNode: killedNode, audit: async () => {} });
});
