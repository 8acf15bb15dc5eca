// Runs a test's function, and abandons it when the runner has given up on the test.
//
// A runner cannot stop a function that has timed out, so its promise may never settle. Only the runner's own state or
// the user's signal shows that, never a clock. An abandoned call ends its own cluster and rejects, unless it may be a
// fixture that serves later tests too.
"use strict";

// Fake timers replace the global functions, but not these.
const { clearInterval, setInterval } = require("node:timers");
const { currentTest, installRunnerHooks } = require("./runners");

// Jest has neither a signal nor hooks for concurrent tests, so the state of tests is also read regularly.
const CHECK_INTERVAL_MS = 50;

/**
 * @typedef {object} Begun
 * @property {import("./types").Barnabas} cluster
 * @property {import("./types").Turn} turn Explains a failure, and lets the next test begin.
 * @property {() => Promise<void>} [close] Ends a cluster that was started for this call.
 */

/** @type {Set<{ check(): void, signal: AbortSignal, turnEnded: Promise<unknown> }>} */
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
  const turnEnded = runTurn(begin, body, { signal: controller.signal, userSignal, test });
  const call = { check, signal: controller.signal, turnEnded };
  openCalls.add(call);
  const { result } = await turnEnded.finally(() => {
    openCalls.delete(call);
    clearInterval(timer);
    for (const signal of signals) signal?.removeEventListener("abort", check);
  });
  return result;
}

/**
 * Returns when the turn has ended. The `result` of an abandoned function may settle later, or never.
 * @template T
 * @param {(signal: AbortSignal) => Promise<Begun>} begin
 * @param {import("./types").Test<T>} body
 * @param {{ signal: AbortSignal, userSignal?: AbortSignal, test?: import("./runners").RunnerTest }} watch
 * @returns {Promise<{ result: Promise<T> }>}
 */
async function runTurn(begin, body, { signal, userSignal, test }) {
  const { cluster, turn, close } = await begin(signal).catch((error) => {
    if (signal.aborted) console.error("The test ended while it waited for its turn on Barnabas.");
    throw error;
  });
  const abandoned = whenAborted(signal).then(() => "abandoned");
  const result = (async () => (signal.aborted ? Promise.reject(signal.reason) : body(cluster)))();
  const settled = result.then(
    () => "returned",
    () => "thrown",
  );
  const outcome = await Promise.race([abandoned, settled]);
  // The function of a fixture returns normally after its test has failed.
  const hasTestFailed = !test?.isOneOfSeveral && test?.hasFailed();
  await turn.end({ failed: outcome !== "returned" || hasTestFailed });
  if (outcome === "abandoned" && test?.hasFixtures && !userSignal?.aborted) return { result: result.finally(close) };
  await close?.();
  if (outcome === "abandoned") throw signal.reason;
  return { result };
}

/** Waits until the calls of all failed tests have printed their report and ended their turn. */
async function settleAbandoned() {
  const calls = [...openCalls];
  for (const call of calls) call.check();
  await Promise.allSettled(calls.filter((it) => it.signal.aborted).map((it) => it.turnEnded));
}

/**
 * Never settles for a signal that is missing or already aborted.
 * @param {AbortSignal} [signal]
 */
function whenAborted(signal) {
  return new Promise((resolve) => signal?.addEventListener("abort", resolve, { once: true }));
}

installRunnerHooks(settleAbandoned);

module.exports = { settleAbandoned, supervise, whenAborted };
