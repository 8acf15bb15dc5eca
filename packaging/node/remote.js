// Reaches a cluster that another process has started.
"use strict";

const { randomUUID } = require("node:crypto");
const { Refusal, fetchAddresses, takeLease } = require("./control");
const { checkAddress } = require("./probe");
const { settleAbandoned } = require("./supervise");

// By this name, an attached cluster refuses to be two clusters of one process. A runner that loads this module anew
// for each file gives each its own.
const PROCESS = randomUUID();

/**
 * Takes the place of `launch` if BARNABAS_CONTROL_URL is set. With `test`, it also waits for a test's turn.
 * @param {string} url
 * @param {string[]} words
 * @param {{ test?: boolean, signal?: AbortSignal }} options
 * @returns {Promise<import("./cluster").Backend>}
 */
async function attach(url, words, { test = false, signal } = {}) {
  const controlUrl = withoutTrailingSlash(url);
  try {
    // A test that has just timed out would still count as a user.
    if (!test) await settleAbandoned();
    const purpose = { start: true, test, process: PROCESS, arguments: words };
    const { variables, release } = await takeLease(controlUrl, purpose, signal);
    await checkAddress(variables).catch(async (refusal) => {
      await release();
      throw refusal;
    });
    /** @type {number | undefined} */
    let id = Number(variables.LEASE);
    function close() {
      id = undefined;
      return release();
    }
    return { controlUrl, variables, readLog: () => "", close, leaseId: () => id };
  } catch (cause) {
    if (signal?.aborted) throw cause;
    const problem = cause instanceof Refusal ? "which refuses the call" : "where no cluster answers";
    throw new Error(`BARNABAS_CONTROL_URL is ${url}, ${problem}: ${describe(cause)}`, { cause });
  }
}

/**
 * @param {string} url
 * @returns {Promise<import("./cluster").Backend>}
 */
async function connect(url) {
  const controlUrl = withoutTrailingSlash(url);
  const variables = await fetchAddresses(controlUrl).catch((cause) => {
    throw new Error(`No cluster answers at ${url}: ${describe(cause)}`, { cause });
  });
  if (!variables.BOOTSTRAP_SERVERS) throw new Error(`${url} is not the control URL of a cluster`);
  return { controlUrl, variables, readLog: () => "", close: async () => {} };
}

/** @param {string} url */
function withoutTrailingSlash(url) {
  return url.replace(/\/+$/, "");
}

/**
 * The error of a name with several addresses, such as localhost, has only a code.
 * @param {any} error
 */
function describe(error) {
  return error.message || error.code;
}

module.exports = { attach, connect, withoutTrailingSlash };
