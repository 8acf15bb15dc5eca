// A Kafka cluster for tests. types.d.ts describes the functions.
"use strict";

const { createCluster, explainFailure } = require("./cluster");
const { useBarnabas } = require("./hooks");
const { launch } = require("./launch");
const { attach, connect } = require("./remote");
const { toArguments } = require("./settings");
const { supervise } = require("./supervise");

/** @type {typeof import("./types").startBarnabas} */
async function startBarnabas(settings = {}) {
  const url = process.env.BARNABAS_CONTROL_URL;
  const words = toArguments(settings);
  return createCluster(await (url ? attach(url, words) : launch(words)));
}

/** @type {typeof import("./types").connectBarnabas} */
async function connectBarnabas(controlUrl) {
  if (!controlUrl) throw new TypeError("connectBarnabas takes the control URL of a running cluster");
  return createCluster(await connect(controlUrl));
}

/** @type {typeof import("./types").withBarnabas} */
async function withBarnabas(test, { signal, ...settings } = {}) {
  if (typeof test !== "function") throw new TypeError("withBarnabas takes the test first, and then the settings");
  const words = toArguments(settings);
  return supervise((aborted) => beginWithOwnCluster(words, aborted), test, signal);
}

/**
 * @param {string[]} words
 * @param {AbortSignal} signal
 * @returns {Promise<import("./supervise").Begun>}
 */
async function beginWithOwnCluster(words, signal) {
  const url = process.env.BARNABAS_CONTROL_URL;
  const backend = await (url ? attach(url, words, { test: true, signal }) : launch(words));
  const cluster = createCluster(backend);
  /** @type {import("./types").Turn} */
  const turn = {
    async end({ failed } = {}) {
      if (failed) await explainFailure(cluster, 0);
      // The lease of an attached cluster is this test's turn.
      if (url) await backend.close();
    },
  };
  return { cluster, turn, close: backend.close };
}

module.exports = { connectBarnabas, startBarnabas, useBarnabas, withBarnabas };
