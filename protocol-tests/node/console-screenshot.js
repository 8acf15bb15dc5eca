// Gives `barnabas dev` the traffic of a small shop, and takes pictures of its console for scripts/console-screenshot.
"use strict";

const { setTimeout: sleep } = require("node:timers/promises");

const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

const { withTab } = require("./console-browser.js");

const [bootstrap, url, registryUrl, file, directory] = process.argv.slice(2);
const client = (clientId) => new Kafka({
  clientId, brokers: bootstrap.split(","), logLevel: logLevel.NOTHING, connectionTimeout: 30_000,
});
const producerOf = (clientId) => client(clientId).producer({ createPartitioner: Partitioners.DefaultPartitioner });
const ITEMS = ["umbrella", "wool socks", "desk lamp", "notebook", "teapot"];
const SHARES = [3, 4, 2, 17, 3, 4];
/** The chart of the picture needs this long to fill. */
const CHART_MS = 36_000;

let orders = 0;
function nextOrders(factor) {
  return SHARES.flatMap((share, partition) => Array.from({ length: Math.round(share * factor) }, () => {
    const id = 70_000 + orders++;
    const value = JSON.stringify({ id, item: ITEMS[id % 5], quantity: 1 + (id % 3), cents: 450 + ((id * 37) % 9000), paid: id % 4 > 0 });
    return { partition, key: `customer-${(id * 13) % 900}`, value, headers: { source: "checkout" } };
  }));
}

async function startTraffic() {
  const admin = client("setup").admin();
  const topic = (name, numPartitions, options = {}) => ({
    topic: name, numPartitions, replicationFactor: 2,
    configEntries: Object.entries(options).map(([name, value]) => ({ name, value })),
  });
  await admin.createTopics({ topics: [
    topic("orders", 6), topic("payments", 3), topic("shipments", 3), topic("stock", 3, { "cleanup.policy": "compact" }),
    topic("page-views", 2, { "remote.storage.enable": "true", "segment.bytes": "1048576", "local.retention.ms": "1000" }),
  ] });
  const registry = new SchemaRegistry({ host: registryUrl });
  const fields = [{ name: "order", type: "long" }, { name: "method", type: "string" }];
  const schema = JSON.stringify({ type: "record", name: "Payment", namespace: "shop", fields });
  const { id } = await registry.register({ type: "AVRO", schema }, { subject: "payments-value" });

  const producer = producerOf("checkout");
  await producer.connect();
  for (let n = 0; n < 10; n++) {
    await producer.send({ topic: "orders", messages: nextOrders(60) });
    await producer.send({ topic: "page-views", messages: Array(500).fill({ value: "GET /shop ".repeat(100) }) });
  }
  await producer.send({ topic: "orders", messages: [{ value: Buffer.alloc(2 << 20) }] }).catch(() => {});
  for (const [groupId, clientId, pauseMs] of [["billing", "billing-1", 3], ["billing", "billing-2", 3], ["search-index", "indexer", 0]]) {
    const consumer = client(clientId).consumer({ groupId, maxWaitTimeInMs: 200, heartbeatInterval: 500, maxBytesPerPartition: 20_000 });
    await consumer.subscribe({ topic: "orders", fromBeginning: true });
    await consumer.run({ eachBatch: ({ batch }) => sleep(batch.messages.length * pauseMs) });
  }
  (async () => {
    for (;;) {
      await producer.send({ topic: "orders", messages: nextOrders(1.5 + 0.4 * Math.sin(Date.now() / 4000)) });
      await producer.send({ topic: "payments", messages: [{ value: await registry.encode(id, { order: orders, method: "card" }) }] });
      await sleep(200);
    }
  })();
}

/** Each view with its name, its URL, and the button that opens its dialog. */
const VIEWS = [
  ["partitions", "topics/orders/partitions"], ["lag", "groups/billing"], ["reset", "groups/billing", "Reset offsets"],
  ["members", "groups/billing/members"], ["rebalances", "groups/billing/rebalances"], ["groups", "groups"],
  ["topics", "topics"], ["create", "topics", "Create topic"], ["records", "topics/orders"],
  ["search", "topics/orders/records?text=teapot&from=earliest"], ["record", "topics/orders/records?record=0:5"],
  ["produce", "topics/orders", "Produce"], ["empty", "topics/orders", "Empty"], ["delete", "topics/orders", "Delete"],
  ["options", "topics/orders/options"], ["option", "topics/orders/options", "Change retention.ms"],
  ["tiered", "topics/page-views/partitions"], ["no-records", "topics/shipments"], ["no-topic", "topics/missing"],
  ["schemas", "schemas"], ["schema", "schemas/payments-value"], ["cluster", "cluster"], ["clients", "clients"],
  ["refusals", "refusals"], ["controls", "controls"],
];

withTab(async (tab) => {
  const { page } = tab;
  await startTraffic();
  await page.goto(`${url}#/topics/orders/partitions`);
  await sleep(CHART_MS);
  await page.screenshot({ path: file });
  for (const [name, path, button] of directory ? VIEWS : []) {
    await page.goto(`${url}#/${path}`);
    if (button) await tab.press(button);
    await page.locator(".loading").first().waitFor({ state: "detached" });
    if (name === "lag") await sleep(CHART_MS / 4);
    for (const [variant, colorScheme, width] of [["narrow", "light", 380], ["dark", "dark", 1280], ["light", "light", 1280]]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 800 });
      await page.screenshot({ path: `${directory}/${name}-${variant}.png` });
    }
    await page.keyboard.press("Escape");
  }
});
