// The HTTP client of the control API.
"use strict";

const { Buffer } = require("node:buffer");
const http = require("node:http");
const net = require("node:net");
const { text } = require("node:stream/consumers");
const { URL } = require("node:url");
const { readVariables } = require("./variables");

const REPORT_TIMEOUT_MS = 20_000;
const RELEASE_TIMEOUT_MS = 5_000;

/** A response with the status of an error. */
class Refusal extends Error {}

/** @type {(method: string, url: string, body?: object) => Promise<any>} */
async function call(method, url, body) {
  return JSON.parse(await text(await send(method, url, { body })));
}

/** @param {string} controlUrl */
async function fetchAddresses(controlUrl) {
  return readVariables(await send("GET", `${controlUrl}/addresses`));
}

/**
 * Never rejects, so that it cannot hide the failure of a test.
 * @param {string} controlUrl
 */
async function fetchReport(controlUrl) {
  try {
    return await text(await send("GET", `${controlUrl}/report`, { timeoutMs: REPORT_TIMEOUT_MS }));
  } catch (error) {
    return `The report of Barnabas is not available: ${/** @type {Error} */ (error).message}\n`;
  }
}

/**
 * Takes a lease, which lasts until `release` or the end of this process. The signal ends only the wait for it.
 * @param {string} controlUrl
 * @param {{ start?: boolean, test?: boolean, process?: string, within?: number, arguments?: string[] }} body
 * @param {AbortSignal} [signal]
 */
async function takeLease(controlUrl, body, signal) {
  if (signal?.aborted) throw signal.reason;
  const url = new URL(`${controlUrl}/leases`);
  const json = JSON.stringify(body);
  // Recorders of HTTP calls would wait for the end of this response, so it uses a plain socket. HTTP/1.0 has no chunks.
  const socket = connectTo(url);
  const headers = `Host: ${url.host}\r\nContent-Type: application/json\r\nContent-Length: ${Buffer.byteLength(json)}`;
  socket.write(`POST ${url.pathname} HTTP/1.0\r\n${headers}\r\n\r\n${json}`);
  let response = "";
  socket.on("data", (chunk) => (response += chunk));
  const stopWaiting = () => socket.destroy(signal?.reason);
  signal?.addEventListener("abort", stopWaiting);
  const variables = await readVariables(socket, "LEASE");
  signal?.removeEventListener("abort", stopWaiting);
  if (!variables.LEASE) {
    const [, refusal] = response.split("\r\n\r\n");
    if (refusal && !socket.errored) throw new Refusal(`POST ${url}: ${refusal.trim()}`);
    throw socket.errored ?? new Error(`POST ${url}: the response ended without a lease`);
  }
  socket.unref();

  async function release() {
    if (socket.destroyed) return;
    // The cluster may be gone, and closing the connection releases the lease too, only later.
    await send("DELETE", `${url}/${variables.LEASE}`, { timeoutMs: RELEASE_TIMEOUT_MS })
      .then(text)
      .catch(() => {});
    socket.destroy();
  }
  return { variables, release };
}

/** @param {URL} url */
function connectTo({ hostname, port }) {
  return net.connect(Number(port || 80), hostname.replace(/^\[|\]$/g, ""));
}

/**
 * Returns a successful response. Tests often replace `fetch`, and the default agent may have a proxy, so this uses
 * neither.
 * @param {string} method
 * @param {string} url
 * @param {{ body?: object, timeoutMs?: number }} options
 */
async function send(method, url, { body = {}, timeoutMs } = {}) {
  const json = JSON.stringify(body);
  const headers = { "Content-Type": "application/json", "Content-Length": Buffer.byteLength(json) };
  const request = http.request(url, { method, headers, agent: false, timeout: timeoutMs });
  request.on("timeout", () => request.destroy(new Error(`${method} ${url}: no response in ${timeoutMs} ms`)));
  /** @type {http.IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    request.on("response", resolve).on("error", reject).end(json);
  });
  if (Number(response.statusCode) >= 300) throw new Refusal(`${method} ${url}: ${(await text(response)).trim()}`);
  return response;
}

module.exports = { Refusal, call, connectTo, fetchAddresses, fetchReport, takeLease };
