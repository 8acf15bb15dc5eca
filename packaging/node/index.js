// A Kafka cluster for tests. types.d.ts describes the functions.
"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");
const { createCluster, explainFailure } = require("./cluster");
const { hasTurnThroughHooks, useBarnabas } = require("./hooks");
const { launch } = require("./launch");
const { attach, connect, withoutTrailingSlash } = require("./remote");
const { toArguments } = require("./settings");
const { supervise } = require("./supervise");

/**
 * The attached call of `withBarnabas` within which code runs.
 * @type {AsyncLocalStorage<{ hasEnded: boolean }>}
 */
const enclosingCall = new AsyncLocalStorage();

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
  /** @param {AbortSignal} aborted */
  const begin = (aborted) => beginWithOwnCluster(words, aborted);
  const url = process.env.BARNABAS_CONTROL_URL;
  if (!url) return supervise(begin, test, signal);
  // Such a call would wait for its own turn to end.
  if (enclosingCall.getStore()?.hasEnded === false || hasTurnThroughHooks({ controlUrl: withoutTrailingSlash(url) })) {
    throw new Error(
      "This test already uses the attached cluster, and a second one would be the same cluster: " +
        "run tests that need two clusters without BARNABAS_CONTROL_URL.",
    );
  }
  const call = { hasEnded: false };
  try {
    return await supervise(begin, (cluster) => enclosingCall.run(call, test, cluster), signal);
  } finally {
    call.hasEnded = true;
  }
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
