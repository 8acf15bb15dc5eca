// What the user may do, so that a view offers nothing that can only fail. The brokers decide again at each change.

import { h } from "./libraries.js";
import { useCall } from "./polling.js";

/** @typedef {ReturnType<typeof useRights>} Rights */

const INTERVAL_MS = 10_000;

/** @param {"cluster" | "topic" | "group" | "subject"} kind @param {string?} name null stands for any one */
export function useRights(kind, name = null) {
  const { data, failure } = useCall("rights", { kind, name }, INTERVAL_MS);
  const object = `${name === null && kind !== "cluster" ? "a" : "the"} ${kind}`;
  const lacks = (/** @type {string} */ operation) => data !== null && !data.allowed.includes(operation);
  return {
    isLoading: data === null && failure === null,
    lacks,
    /** Returns the attributes of a button. @param {string} operation */
    needs: (operation) => (lacks(operation) ? { disabled: true, title: `This needs ${operation} on ${object}.` } : {}),
    /** Names those that are missing, also for users without a mouse. @param {...string} operations */
    note: (...operations) => operations.some(lacks)
      && h("p.muted", `You lack ${new Intl.ListFormat("en-GB").format(operations.filter(lacks))} on ${object}.`),
  };
}
