// Starts a cluster as a child process, which ends at the latest with this process.
"use strict";

const { spawn } = require("node:child_process");
// Fake timers replace the global functions, but not these.
const { clearTimeout, setTimeout } = require("node:timers");
const { findBinary } = require("./binary");
const { readVariables } = require("./variables");

const ARGUMENTS = [
  "dev",
  "--port=0",
  "--http=127.0.0.1:0",
  "--registry=127.0.0.1:0",
  "--exit-with-stdin",
  "--new-session",
  "--ignore-variables",
  "--print-warnings",
];
const START_TIMEOUT_MS = 120_000;

/**
 * @param {string[]} words
 * @returns {Promise<import("./cluster").Backend>}
 */
async function launch(words) {
  const { file, env } = findBinary();
  const child = spawn(file, [...ARGUMENTS, ...words], { env });
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (chunk) => (log += chunk));
  child.on("error", (error) => (log += error.message));
  const ended = new Promise((resolve) => child.on("close", resolve));

  const timeout = setTimeout(() => child.kill(), START_TIMEOUT_MS);
  const variables = await readVariables(child.stdout, "SCHEMA_REGISTRY_URL");
  if (!variables.SCHEMA_REGISTRY_URL) await ended;
  clearTimeout(timeout);
  if (!variables.SCHEMA_REGISTRY_URL) throw new Error(`Barnabas did not start:\n${log}`);

  // A cluster that is never closed must not keep the tests running.
  const handles = /** @type {{ ref(): void, unref(): void }[]} */ ([child, ...child.stdio]);
  handles.forEach((it) => it.unref());
  return {
    controlUrl: variables.CONTROL_URL,
    variables,
    readLog: () => log,
    async close() {
      handles.forEach((it) => it.ref());
      child.kill();
      await ended;
    },
  };
}

module.exports = { launch };
