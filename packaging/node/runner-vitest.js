// The current test of Vitest. CommonJS cannot import Vitest, and its globals are optional, so this reads the tasks in
// the state of the worker.
"use strict";

/** @typedef {import("./runners").RunnerTest} RunnerTest */

function isActive() {
  return workerState() !== undefined;
}

/**
 * Vitest does not record which of several concurrent tests makes a call. They then count as one test, which has ended
 * when all of them have, so that the failure of one never aborts another.
 * @param {any} [context]
 * @returns {RunnerTest | undefined}
 */
function currentTest(context) {
  if (context?.task) return watch(context.task);
  const { current } = workerState();
  const tests = current ? runningTasks(current.file ?? current).map(watch) : [];
  if (tests.length <= 1) return tests[0];
  return {
    id: undefined,
    hasFixtures: true,
    isOneOfSeveral: true,
    enclosingIds: tests.map((it) => it.id),
    hasFailed: () => tests.some((it) => it.hasFailed()),
    hasEnded: () => tests.every((it) => it.hasEnded()),
    onEnd: (hook) => tests.forEach((it) => it.onEnd?.(hook)),
  };
}

/** @type {(task: any) => RunnerTest} */
function watch(task) {
  // The signal stays aborted in `afterEach` and in a retry.
  const signal = task.context.signal?.aborted ? undefined : task.context.signal;
  let isFinishing = false;
  return {
    id: task,
    enclosingIds: [task],
    hasFixtures: true,
    signal,
    hasFailed: () => Boolean(signal?.aborted) || task.result.state === "fail",
    // A failure is not the end, since a test continues after `expect.soft`.
    hasEnded: () => Boolean(signal?.aborted) || isFinishing || !isRunning(task),
    onEnd(hook) {
      // This is the list of `onTestFinished`, which would throw if such a hook were running.
      task.onFinished ??= [];
      task.onFinished.push(() => {
        isFinishing = true;
        return hook();
      });
    },
  };
}

/** @type {(task: any) => any[]} */
function runningTasks(task) {
  if (task.tasks) return task.tasks.flatMap(runningTasks);
  return isRunning(task) ? [task] : [];
}

/** @param {any} task */
function isRunning({ result }) {
  return result?.startTime !== undefined && result.duration === undefined;
}

function workerState() {
  return Reflect.get(globalThis, "__vitest_worker__");
}

module.exports = { currentTest, isActive };
