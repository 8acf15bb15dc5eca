// The functions and the controls that the examples do not use.
"use strict";

const assert = require("node:assert");
const { writeFileSync } = require("node:fs");
const http = require("node:http");
const { setTimeout } = require("node:timers/promises");
const { connectBarnabas, startBarnabas, withBarnabas } = require("barnabas");
const { Kafka } = require("kafkajs");
const { count, withClient, write, writeAlone } = require("./records");

const tests = {
  async controls() {
    // The program must end although this cluster is never closed.
    const shared = await startBarnabas({ nodes: 2, topics: ["t"], options: { "log.retention.ms": 3_600_000 } });
    const producer = new Kafka({ brokers: shared.brokers }).producer();
    const now = { timeoutMs: 0 };
    await shared.moveLeader("t", 0, 1);
    await shared.stopNode(2, "crash");
    await shared.startNode(2);
    await producer.connect();
    const writeOne = async () => {
      const fault = await shared.addFault({ match: { api: "Produce" } });
      await producer.send({ topic: "t", messages: [{ value: "record" }] });
      await shared.waitForHits(fault, 1);
      await shared.clearFaults();
      await assert.rejects(shared.waitForRecords("t", 2, now), /1 of 2 records/);
      assert.equal((await shared.requests({ api: "Produce" })).length, 1);
    };
    await Promise.all([shared.run(writeOne), shared.run(writeOne)]);
    await producer.disconnect();
    await shared.advanceClock(7_200_000);
    await assert.rejects(shared.waitForRecords("t", 1, now), /0 of 1 records/);
    await shared.reset();
    await shared.waitForStable("g", { members: 0 });
    await assert.rejects(shared.waitForConsumed("g", ["t"], now), /committed no offset/);
    await assert.rejects(shared.endSession("g", "c"), /no such member/);
    Object.defineProperty(process, "platform", { value: "aix" });
    await assert.rejects(startBarnabas(), /no binary for aix.*BARNABAS_CONTROL_URL.*cargo install/);
  },
  async resetAfterFirstTest() {
    const cluster = await startBarnabas({ topics: ["t"] });
    await write(cluster, "t");
    assert.equal(await cluster.run(() => count(cluster, "t")), 1);
    assert.equal(await cluster.run(() => count(cluster, "t")), 0);
  },
  async resetNone() {
    const cluster = await startBarnabas({ topics: ["t"], reset: "none" });
    await cluster.run(() => write(cluster, "t"));
    assert.equal(await cluster.run(() => count(cluster, "t")), 1);
  },
  async keptTopics() {
    const cluster = await startBarnabas({ topics: ["t", "kept"], keepTopics: ["kept"] });
    const counts = () => Promise.all([count(cluster, "t"), count(cluster, "kept")]);
    await cluster.run(() => Promise.all([write(cluster, "t"), write(cluster, "kept")]));
    assert.deepEqual(await cluster.run(counts), [0, 1]);
    await cluster.resetRecords();
    assert.deepEqual(await counts(), [0, 1]);
  },
  async passwordVariable() {
    process.env.KAFKA_PASSWORD = "secret";
    writeFileSync("resources.yaml", "users:\n  ann:\n    password_env: KAFKA_PASSWORD\n");
    const options = {
      "listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT",
      "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    };
    const sasl = { mechanism: "scram-sha-512", username: "ann", password: "secret" };
    const logIn = (cluster) => withClient(cluster, "admin", (it) => it.listTopics(), { sasl });
    await withBarnabas(logIn, { resources: "resources.yaml", options });
  },
  async nodeIds() {
    const cluster = await startBarnabas({ nodes: 2, firstNodeId: 0 });
    const { brokers } = await withClient(cluster, "admin", (it) => it.describeCluster());
    assert.deepEqual(brokers.map((it) => it.nodeId).sort(), [0, 1]);
  },
  async signals() {
    const cluster = await startBarnabas();
    const abortAndHang = (controller) => new Promise(() => controller.abort(new Error("given up")));
    const shared = new AbortController();
    await assert.rejects(
      cluster.run(() => abortAndHang(shared), { signal: shared.signal }),
      /given up/,
    );
    // A call that is aborted as it waits for its turn never runs, and does not hold up the next one.
    const turn = await cluster.beginTest();
    const waiting = new AbortController();
    const neverRun = cluster.run(assert.fail, { signal: waiting.signal });
    await setTimeout(100);
    waiting.abort(new Error("given up"));
    await assert.rejects(neverRun, /given up/);
    await turn.end();
    await cluster.run(() => {});

    const own = new AbortController();
    await assert.rejects(
      withBarnabas(() => abortAndHang(own), { signal: own.signal }),
      /given up/,
    );
    await cluster.close();
    await cluster.close();
    assert.match(await cluster.report(), /not available/);
    process.env.BARNABAS_CONTROL_URL = cluster.controlUrl;
    await assert.rejects(startBarnabas(), new RegExp(`BARNABAS_CONTROL_URL is ${cluster.controlUrl}, where no`));
  },
  async queue() {
    const cluster = await startBarnabas();
    // A recorder of HTTP calls would wait for the end of a lease.
    const { request } = http;
    http.request = (url, options) => (url.endsWith("/leases") ? assert.fail(url) : request(url, options));
    const numbers = [...Array(300).keys()];
    const order = [];
    await Promise.all(numbers.map((it) => cluster.run(() => order.push(it))));
    assert.deepEqual(order, numbers);
  },
  async attached() {
    await assert.rejects(startBarnabas({ nodes: 3 }), /BARNABAS_CONTROL_URL .* refuses/);
    const takeTurns = (cluster) => Promise.all([cluster.run(writeAlone), cluster.run(writeAlone)]);
    await withBarnabas(takeTurns, { topics: ["t"] });
    await withBarnabas(() => assert.rejects(withBarnabas(writeAlone), /would be the same cluster/));
    const cluster = await startBarnabas({ topics: ["t"] });
    await takeTurns(cluster);
    await assert.rejects(startBarnabas(), /would be the same cluster/);
    await assert.rejects(withBarnabas(writeAlone), /would be the same cluster/);
    assert.equal(cluster.log, "");
    assert.ok((await fetch(`${cluster.schemaRegistryUrl}/subjects`)).ok);
    await cluster.close();
    const connected = await connectBarnabas(`${cluster.controlUrl}/`);
    assert.equal(await count(connected, "t"), 1);
    // The program must end although this lease is never released.
    await startBarnabas();
  },
  failure: () => withBarnabas((cluster) => cluster.stopNode(7)),
  hang: () =>
    withBarnabas((cluster) => {
      console.log("hanging with", cluster.controlUrl);
      return setTimeout(600_000);
    }),
};

// A process also ends with success if it waits for a promise that can never settle.
process.exitCode = 1;
tests[process.argv[2]]().then(() => (process.exitCode = 0));
