// The public object of a cluster.
"use strict";

const querystring = require("node:querystring");
const { call, fetchReport, takeLease } = require("./control");
const { hasTurnThroughHooks } = require("./hooks");
const { settleAbandoned, supervise, whenAborted } = require("./supervise");

/** @typedef {import("./types").Barnabas} Barnabas */

/**
 * @typedef {object} Backend A cluster that was started or reached.
 * @property {string} controlUrl
 * @property {import("./variables").Variables} variables
 * @property {() => string} readLog
 * @property {() => Promise<void>} close
 * @property {() => number | undefined} [leaseId] The lease with which it has attached, until `close`.
 */

/** @param {Backend} backend */
function createCluster({ controlUrl, variables, readLog, close, leaseId }) {
  /** @type {(path: string, body?: object) => Promise<void>} */
  const post = async (path, body) => void (await cluster.call("POST", path, body));
  /** @type {(condition: object, wait?: import("./types").Wait) => Promise<void>} */
  const waitFor = (condition, { timeoutMs, ...rest } = {}) =>
    post("/wait", { ...condition, ...rest, timeout_ms: timeoutMs });
  /** @type {Promise<unknown>} */
  let lastRequest = Promise.resolve();
  /** @type {Barnabas} */
  const cluster = {
    bootstrapServers: variables.BOOTSTRAP_SERVERS,
    brokers: variables.BOOTSTRAP_SERVERS.split(","),
    controlUrl,
    schemaRegistryUrl: variables.SCHEMA_REGISTRY_URL ?? "",
    get log() {
      return readLog();
    },
    report: () => fetchReport(controlUrl),
    async close() {
      // The report for a test that has just timed out needs the cluster.
      await settleAbandoned();
      await close();
    },
    async run(test, { signal } = {}) {
      if (hasTurnThroughHooks(cluster)) return test(cluster);
      /** @param {AbortSignal} aborted */
      const begin = async (aborted) => ({ cluster, turn: await cluster.beginTest({ signal: aborted }) });
      return supervise(begin, test, signal);
    },
    beginTest({ signal } = {}) {
      // Calls get their turns in their order, and any number of them need only one waiting connection.
      const mayAsk = Promise.race([lastRequest, whenAborted(signal)]);
      const request = mayAsk.then(() => beginTest(cluster, leaseId?.(), signal));
      lastRequest = Promise.allSettled([lastRequest, request]).then(() => {});
      return request;
    },
    resetRecords: () => post("/reset", { mode: "records" }),
    reset: () => post("/reset"),
    waitForStable: (group, wait) => waitFor({ for: "stable", group }, wait),
    waitForConsumed: (group, topics, wait) => waitFor({ for: "consumed", group, topics }, wait),
    waitForRecords: (topic, count, wait) => waitFor({ for: "records", topic, count }, wait),
    waitForHits: (fault, count, wait) => waitFor({ for: "hits", fault, count }, wait),
    addFault: async (rule) => (await cluster.call("POST", "/faults", rule)).id,
    clearFaults: async () => void (await cluster.call("DELETE", "/faults")),
    requests: async (match) => (await cluster.call("GET", `/requests?${querystring.stringify({ ...match })}`)).requests,
    stopNode: (node, mode) => post(`/nodes/${node}/stop`, { mode }),
    startNode: (node) => post(`/nodes/${node}/start`),
    moveLeader: (topic, partition, node) => post("/leaders", { topic, partition, node }),
    advanceClock: (ms) => post("/clock", { advance_ms: ms }),
    endSession: (group, client) => post("/sessions/end", { group, client }),
    call: (method, path, body) => call(method, controlUrl + path, body),
  };
  return cluster;
}

/** @type {(cluster: Barnabas, within?: number, signal?: AbortSignal) => Promise<import("./types").Turn>} */
async function beginTest(cluster, within, signal) {
  const { release } = await takeLease(cluster.controlUrl, { test: true, within }, signal);
  const logStart = cluster.log.length;
  return {
    async end({ failed } = {}) {
      try {
        if (failed) await explainFailure(cluster, logStart);
      } finally {
        await release();
      }
    },
  };
}

/**
 * Prints the log from a position on, and the report.
 * @type {(cluster: Barnabas, logStart: number) => Promise<void>}
 */
async function explainFailure(cluster, logStart) {
  // The last lines of the log arrive while the report is fetched.
  const report = await cluster.report();
  const log = cluster.log.slice(logStart);
  console.error(log ? `Log of Barnabas:\n${log}\n${report}` : report);
}

module.exports = { createCluster, explainFailure };
