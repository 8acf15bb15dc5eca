// Calls the broker. Every failure becomes a `Failure` with a message for the user.

/** @import { Calls } from "./types.js" */
import { stored } from "./storage.js";

/** The event of `window` after which the page asks for its session again. */
export const SESSION_CHANGED = "sessionchanged";
// The controls of `barnabas dev` give up after 60 s, and their message is the better one.
const TIMEOUT_MS = 70_000;

export class Failure extends Error {
  /** @param {string} code @param {string} message */
  constructor(code, message) {
    super(message);
    this.code = code;
  }

  /** Whether the subject of the call is gone or forbidden, unlike a cluster that is away or moves a leader. */
  get isLasting() {
    return /^UNKNOWN_TOPIC|NOT_FOUND$|AUTHORIZATION_FAILED$|^(login_needed|closed|invalid|page|cancelled)$/.test(this.code);
  }

  /** @param {unknown} thrown */
  static from(thrown) {
    return thrown instanceof Failure ? thrown : new Failure("page", String(thrown));
  }
}

/**
 * @template {keyof Calls} N
 * @param {N} name
 * @param {object} request
 * @returns {Promise<Calls[N]>}
 */
export function call(name, request = {}) {
  return send("POST", name, request);
}

/**
 * Calls the control API of `barnabas dev`.
 * @param {"GET" | "POST" | "DELETE"} method @param {string} path @param {object} [request]
 */
export function control(method, path, request) {
  return send(method, `controls/${path}`, request);
}

/** @param {string} method @param {string} path @param {object} [request] */
async function send(method, path, request) {
  // Even without a session, the header shows that the call comes from this page.
  const headers = { "Content-Type": "application/json", "Barnabas-Session": stored("session") ?? "none" };
  const options = { method, headers, body: JSON.stringify(request), signal: AbortSignal.timeout(TIMEOUT_MS) };
  const response = await fetch(new URL(`../api/${path}`, import.meta.url), options).catch(() => {
    throw new Failure("unreachable", "the node that serves this page does not respond");
  });
  const body = await response.json().catch(() => null);
  // A fault rule has a member `error` too, but no message.
  if (typeof body?.error === "string" && typeof body.message === "string") {
    if (body.error === "login_needed" && path !== "session") dispatchEvent(new Event(SESSION_CHANGED));
    throw new Failure(body.error, body.message);
  }
  if (!response.ok || body === null) {
    throw new Failure("unreachable", `the response has the HTTP status ${response.status} and is not the console's`);
  }
  return body;
}
