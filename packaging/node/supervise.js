// Runs a test's function, and abandons it when the runner has given up on the test.
//
// A runner cannot stop a function that has timed out, so its promise may never settle. Only the runner's own state or
// the user's signal ends the wait for it, never a clock. An abandoned call always rejects.
"use strict";

// Fake timers replace the global functions, but not these.
const { clearInterval, setInterval } = require("node:timers");
const { currentTest, installRunnerHooks } = require("./runners");

// Jest has neither a signal nor hooks for concurrent tests, so the state of tests is also read regularly.
const CHECK_INTERVAL_MS = 50;

/** @typedef {import("./types").Turn & { cluster: import("./types").Barnabas }} Begun */

/** @type {Set<{ check(): void, signal: AbortSignal, result: Promise<unknown> }>} */
const openCalls = new Set();

/**
 * @template T
 * @param {(signal: AbortSignal) => Promise<Begun>} begin
 * @param {import("./types").Test<T>} body
 * @param {AbortSignal} [userSignal]
 * @param {import("./runners").RunnerTest} [test]
 * @returns {Promise<T>}
 */
async function supervise(begin, body, userSignal, test = currentTest()) {
  const controller = new AbortController();
  function check() {
    if (userSignal?.aborted) controller.abort(userSignal.reason);
    else if (test?.hasEnded() && test.hasFailed()) controller.abort(new Error("The test has already failed"));
  }
  check();
  if (controller.signal.aborted) throw controller.signal.reason;

  const signals = [userSignal, test?.signal];
  for (const signal of signals) signal?.addEventListener("abort", check);
  const timer = setInterval(check, CHECK_INTERVAL_MS);
  if (!test?.needsEventLoop) timer.unref();
  test?.onEnd?.(settleAbandoned);
  const result = runUntilAborted(begin, body, controller.signal);
  const call = { check, signal: controller.signal, result };
  openCalls.add(call);
  try {
    return await result;
  } finally {
    openCalls.delete(call);
    clearInterval(timer);
    for (const signal of signals) signal?.removeEventListener("abort", check);
  }
}

/**
 * @template T
 * @param {(signal: AbortSignal) => Promise<Begun>} begin
 * @param {import("./types").Test<T>} body
 * @param {AbortSignal} signal
 */
async function runUntilAborted(begin, body, signal) {
  const { cluster, end } = await begin(signal).catch((error) => {
    if (signal.aborted) console.error("The test ended while it waited for its turn on Barnabas.");
    throw error;
  });
  let failed = true;
  try {
    if (signal.aborted) throw signal.reason;
    /** @type {Promise<never>} */
    const aborted = new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    const value = await Promise.race([aborted, (async () => body(cluster))()]);
    failed = false;
    return value;
  } finally {
    await end({ failed });
  }
}

/** Waits until the calls of all failed tests have printed their report and released their cluster. */
async function settleAbandoned() {
  const calls = [...openCalls];
  for (const call of calls) call.check();
  await Promise.allSettled(calls.filter((it) => it.signal.aborted).map((it) => it.result));
}

installRunnerHooks(settleAbandoned);

module.exports = { settleAbandoned, supervise };
