// Keeps views current. The broker stores nothing for a tab, so the tab polls, and collects its own histories.

/** @import { Calls } from "./types.js" */
import { Failure, call } from "./api.js";
import { useEffect, useMemo, useRef, useState } from "./libraries.js";

/** @template T @typedef {{data: T | null, failure: Failure | null, reload: () => void}} Polled */

const INTERVAL_MS = 2000;
// In a large cluster a call is costly for the brokers, so the pause is at least this many times as long.
const PAUSE_FACTOR = 10;
const PAUSE_MAX_MS = 30_000;

/**
 * Repeats a call while the view exists and the tab is visible.
 * @template {keyof Calls} N
 * @param {N} name @param {object} request
 */
export function useCall(name, request = {}, intervalMs = INTERVAL_MS) {
  return usePoll(() => call(name, request), name + JSON.stringify(request), intervalMs);
}

/**
 * Repeats `load`, never twice at once. While the cluster is away, the last data stays beside the failure.
 * @template T
 * @param {() => Promise<T>} load
 * @param {string} key identifies what is loaded; the data of another key is never returned
 * @param {number} intervalMs `Infinity` loads only once, and on `reload`
 * @returns {Polled<T>}
 */
export function usePoll(load, key, intervalMs = INTERVAL_MS) {
  const empty = { key, data: /** @type {T | null} */ (null), failure: /** @type {Failure | null} */ (null) };
  const [state, setState] = useState(empty);
  const wake = useRef(() => {});
  useEffect(() => {
    let hasEnded = false;
    let previousMs = 0;
    (async () => {
      for (await untilVisible(); !hasEnded; await untilVisible()) {
        // A reload during the call asks for a further call, because this one may miss a change.
        const woken = new Promise((resolve) => (wake.current = () => resolve(null)));
        let pauseMs = intervalMs;
        try {
          const began = performance.now();
          const data = await load();
          const tookMs = performance.now() - began;
          // A single slow call, as when a broker has just failed, does not slow the view down.
          pauseMs = Math.max(pauseMs, Math.min(PAUSE_FACTOR * Math.min(tookMs, previousMs), PAUSE_MAX_MS));
          previousMs = tookMs;
          if (!hasEnded) setState({ key, data, failure: null });
        } catch (thrown) {
          const failure = Failure.from(thrown);
          if (hasEnded) return;
          // Brokers log each denial.
          if (failure.code.endsWith("AUTHORIZATION_FAILED")) pauseMs = Infinity;
          setState((last) => ({ key, data: failure.isLasting || last.key !== key ? null : last.data, failure }));
        }
        await (pauseMs === Infinity ? woken : Promise.race([woken, sleep(pauseMs)]));
      }
    })();
    return () => void (hasEnded = true);
  }, [key]);
  return { ...(state.key === key ? state : empty), reload: () => wake.current() };
}

/**
 * Returns what `keep` took from each of the last samples, the oldest first. `at` is the time of the browser.
 * @template {{time: number}} S
 * @template T
 * @param {S | null} sample @param {(sample: S) => T} keep @param {number} lengthMax
 */
export function useHistory(sample, keep, lengthMax) {
  const history = useRef(/** @type {{time: number, at: number, value: T}[]} */ ([]));
  return useMemo(() => {
    if (sample) {
      // The clock of a node starts again with the node.
      const earlier = history.current.every(({ time }) => time <= sample.time) ? history.current : [];
      const entry = { time: sample.time, at: Date.now(), value: keep(sample) };
      history.current = [...earlier.filter(({ time }) => time < sample.time), entry].slice(-lengthMax);
    }
    return history.current;
  }, [sample]);
}

/** Runs what a button starts, and keeps its failure. */
export function useAction() {
  const [state, setState] = useState({ isBusy: false, failure: /** @type {Failure | null} */ (null) });
  /** @param {() => Promise<unknown>} action */
  async function run(action) {
    if (state.isBusy) return;
    setState({ isBusy: true, failure: null });
    const failure = await action().then(() => null, Failure.from);
    setState({ isBusy: false, failure });
  }
  return { ...state, run };
}

/** @param {number} ms */
export function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

export async function untilVisible() {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}
