#!/usr/bin/env node
// The command `barnabas`: runs the binary with this process's arguments, streams and signals, and ends as it does.
"use strict";

const { spawn } = require("node:child_process");
const { constants } = require("node:os");
const { findBinary } = require("./binary");

/** @type {NodeJS.Signals[]} */
const FORWARDED = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM", "SIGUSR1", "SIGUSR2"];

function main() {
  const { file, env } = findBinary();
  // Listeners run after this function, so installing them first leaves no moment in which a signal is lost.
  for (const signal of FORWARDED) process.on(signal, () => child.kill(signal));
  const child = spawn(file, process.argv.slice(2), { env, stdio: "inherit" });
  child.on("error", fail);
  child.on("exit", (code, signal) => (signal ? endBy(signal) : process.exit(code)));
}

/** @param {NodeJS.Signals} signal */
function endBy(signal) {
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
  // Node.js ignores some signals, such as SIGPIPE.
  process.exit(128 + constants.signals[signal]);
}

/** @param {any} error */
function fail(error) {
  console.error(`barnabas: ${error.message}`);
  process.exit(127);
}

try {
  main();
} catch (error) {
  fail(error);
}
