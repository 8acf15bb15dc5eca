// The current test of Jest. Its public interface lacks the outcome of a test, so this reads the state of jest-circus,
// which is the one that custom environments get in `handleTestEvent`.
"use strict";

const HOOK_TIMEOUT_MS = 150_000;
// Jest provides this module also with `injectGlobals: false`. The constant hides it from bundlers and type checkers.
const JEST_GLOBALS = "@jest/globals";

/** @type {any} */
let loadedGlobals;

function isActive() {
  return circusState() !== undefined;
}

/** @param {() => Promise<void>} afterTest */
function addHooks(afterTest) {
  // Adding a hook from a running test would fail that test.
  if (circusState().hasStarted) return;
  const { afterAll, afterEach } = jestGlobals();
  afterEach(afterTest, HOOK_TIMEOUT_MS);
  // Concurrent tests have no `afterEach`.
  afterAll(afterTest, HOOK_TIMEOUT_MS);
}

/** @returns {import("./runners").RunnerTest | undefined} */
function currentTest() {
  const test = callingTest();
  if (!test) return undefined;
  // An `afterEach` of a failed test may still use a cluster.
  const earlierErrors = test.status === "done" ? 0 : test.errors.length;
  // A time-out of `test.failing` is not recorded as an error.
  const hasFailed = () => test.errors.length > earlierErrors || (test.failing && test.status === "done");
  return { id: test, enclosingIds: [test], hasFailed, hasEnded: hasFailed };
}

/** Only the asynchronous context distinguishes concurrent tests. It has the test, or in older versions its name. */
function callingTest() {
  const { rootDescribeBlock, currentlyRunningTest } = circusState();
  const { currentTestIdentity, currentConcurrentTestName } = jestGlobals().expect.getState();
  if (currentTestIdentity) return currentTestIdentity();
  const name = currentConcurrentTestName?.();
  const namesakes = concurrentTests(rootDescribeBlock, []).filter((it) => it.name === name);
  if (namesakes.length === 0) return currentlyRunningTest;
  return namesakes.length === 1 ? namesakes[0].test : undefined;
}

/** @type {(block: any, path: string[]) => { name: string, test: any }[]} */
function concurrentTests(block, path) {
  return block.children.flatMap((/** @type {any} */ child) => {
    const names = [...path, child.name];
    if (child.children) return concurrentTests(child, names);
    return child.concurrent ? [{ name: names.join(" "), test: child }] : [];
  });
}

/** Jest refuses a `require` in a concurrent test once another one has ended. */
function jestGlobals() {
  return (loadedGlobals ??= require(JEST_GLOBALS));
}

function circusState() {
  const key = Object.getOwnPropertySymbols(globalThis).find((it) => it.description === "JEST_STATE_SYMBOL");
  return key && Reflect.get(globalThis, key);
}

module.exports = { addHooks, currentTest, isActive };
