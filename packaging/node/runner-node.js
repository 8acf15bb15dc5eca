// The current test of node:test. Each test and hook is an asynchronous resource of the type "Test", in whose scope its
// function runs. Whatever that function starts belongs to the same test.
"use strict";

const { AsyncResource, createHook, executionAsyncResource } = require("node:async_hooks");
const { setImmediate } = require("node:timers");

/** @type {WeakMap<object, any>} */
const owners = new WeakMap();
/** @type {any[]} */
const tests = [];

function trackTests() {
  const tracker = createHook({ init: recordOwner }).enable();
  // A test file may load node:test after this package. Other programs should not pay for the tracking.
  setImmediate(() => isNodeTestInUse() || tracker.disable()).unref();
}

/** @type {(id: number, type: string, triggerId: number, resource: object) => void} */
function recordOwner(_id, type, _triggerId, resource) {
  if (type === "Test") tests.push(resource);
  const owner = executingTest();
  if (owner) owners.set(resource, owner);
}

function executingTest() {
  const resource = executionAsyncResource();
  return resource instanceof AsyncResource && "subtests" in resource ? resource : owners.get(resource);
}

function isNodeTestInUse() {
  return "NODE_TEST_CONTEXT" in process.env || Reflect.get(process, "moduleLoadList")?.includes("NativeModule test");
}

/**
 * @param {any} [context]
 * @returns {import("./runners").RunnerTest | undefined}
 */
function currentTest(context) {
  const test = context?.signal ? tests.find((it) => it.signal === context.signal) : executingTest();
  if (!test) return undefined;
  const enclosingIds = [];
  for (let it = test; it; it = it.parent) enclosingIds.push(it);
  const hasFailed = () => Boolean(test.error);
  return {
    id: test,
    enclosingIds,
    signal: test.signal,
    hasFailed,
    hasEnded: hasFailed,
    needsEventLoop: enclosingIds.some((it) => Number.isFinite(it.timeout)),
    onEnd(hook) {
      // In the scope of a test, `after` adds a hook to that test. A hook has no parent, and no hooks of its own.
      if (test.parent) test.runInAsyncScope(() => require("node:test").after(hook));
    },
  };
}

module.exports = { currentTest, trackTests };
