// Finds the test that makes a call, in Jest, Vitest and node:test.
"use strict";

const jestRunner = require("./runner-jest");
const nodeRunner = require("./runner-node");
const vitestRunner = require("./runner-vitest");

/**
 * @typedef {object} RunnerTest
 * @property {unknown} id The same in a test and in its hooks.
 * @property {unknown[]} enclosingIds The ids of all tests that the call may be a part of.
 * @property {boolean} [hasFixtures] Whether a call may be a fixture, which outlives the test that first uses it.
 * @property {boolean} [isOneOfSeveral] Whether the failure of a concurrent test also counts as that of this one.
 * @property {() => boolean} hasFailed
 * @property {() => boolean} hasEnded Whether the runner has stopped waiting for the test's function.
 * @property {AbortSignal} [signal] Is aborted when the test may have ended.
 * @property {(hook: () => Promise<void>) => void} [onEnd] Makes the runner wait for a hook after this test.
 * @property {boolean} [needsEventLoop] Whether the time-out fires only if something else keeps the process alive.
 */

/**
 * Returns nothing outside a test, and in other runners.
 * @param {any} [context] What the runner has passed to a hook.
 * @returns {RunnerTest | undefined}
 */
function currentTest(context) {
  if (jestRunner.isActive()) return jestRunner.currentTest();
  if (vitestRunner.isActive()) return vitestRunner.currentTest(context);
  return nodeRunner.currentTest(context);
}

/**
 * Does what must happen as the package is loaded.
 * @param {() => Promise<void>} afterTest Runs after each test of a runner whose tests have no `onEnd`.
 */
function installRunnerHooks(afterTest) {
  if (jestRunner.isActive()) jestRunner.addHooks(afterTest);
  else if (!vitestRunner.isActive()) nodeRunner.trackTests();
}

module.exports = { currentTest, installRunnerHooks };
