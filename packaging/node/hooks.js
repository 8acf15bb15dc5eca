// Gives each test its turn on a shared cluster, through the runner's `beforeEach` and `afterEach`.
"use strict";

const { currentTest } = require("./runners");
const { supervise } = require("./supervise");

// The wait for a turn can last as long as the tests of all other workers.
const HOOK_TIMEOUT_MS = 600_000;

/** @typedef {import("./types").Barnabas} Barnabas */
/** @typedef {import("./runners").RunnerTest} RunnerTest */

/** @type {Set<{ testId: unknown, controlUrl: string }>} */
const holders = new Set();

/** @type {typeof import("./types").useBarnabas} */
function useBarnabas(source, { beforeEach, afterEach }) {
  /** @type {Map<unknown, () => Promise<void>>} */
  const endings = new Map();

  // The hooks declare no parameter: Jest would pass a callback for it, and Vitest would look for fixtures in it.
  /** @this {unknown} */
  async function begin() {
    const test = currentTest(arguments[0] ?? this);
    const cluster = await (typeof source === "function" ? source() : source);
    if (!cluster) throw new TypeError("useBarnabas got no cluster. If a hook starts it, pass `() => cluster`.");
    if (hasTurnThroughHooks(cluster, test)) return;
    const { begun, end } = holdTurn(cluster, test);
    endings.set(test?.id, end);
    await begun;
  }

  /** @this {unknown} */
  async function finish() {
    const testId = currentTest(arguments[0] ?? this)?.id;
    const end = endings.get(testId);
    endings.delete(testId);
    await end?.();
  }

  beforeEach(begin, HOOK_TIMEOUT_MS);
  afterEach(finish, HOOK_TIMEOUT_MS);
}

/** @type {(cluster: Barnabas, test?: RunnerTest) => { begun: Promise<unknown>, end(): Promise<void> }} */
function holdTurn(cluster, test) {
  const holder = { testId: test?.id, controlUrl: cluster.controlUrl };
  const controller = new AbortController();
  /** @type {(() => void) | undefined} */
  let pass;
  const { promise: begun, resolve, reject } = Promise.withResolvers();
  function hold() {
    holders.add(holder);
    resolve(undefined);
    return new Promise((resolve) => (pass = () => resolve(undefined)));
  }
  /** @param {AbortSignal} signal */
  const begin = async (signal) => ({ cluster, turn: await cluster.beginTest({ signal }) });
  const ended = supervise(begin, hold, controller.signal, test)
    .catch(reject)
    .finally(() => holders.delete(holder));
  async function end() {
    // Without `pass`, the test is still waiting for its turn.
    if (pass) pass();
    else controller.abort();
    await ended;
  }
  return { begun, end };
}

/**
 * Returns whether the test or its parent has the turn. If so, a lease would wait for itself.
 * @type {(cluster: { controlUrl: string }, test?: RunnerTest) => boolean}
 */
function hasTurnThroughHooks({ controlUrl }, test = currentTest()) {
  const ids = test?.enclosingIds ?? [undefined];
  return [...holders].some((it) => it.controlUrl === controlUrl && ids.includes(it.testId));
}

module.exports = { hasTurnThroughHooks, useBarnabas };
